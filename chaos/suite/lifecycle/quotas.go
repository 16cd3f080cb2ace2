package lifecycle

import (
	"fmt"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/kv/client"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

const (
	// roomBytes is how much fillQuota lets a tenant add, and ballastBytes the size of each value that it adds.
	roomBytes, ballastBytes = 128 << 10, 32 << 10
	ballastPrefix           = "ballast/"
)

// setQuota sets a quota that the tenant never reaches. Copies and replacements must carry it to the right tenant.
func (s *sequence) setQuota() bool {
	t := s.drawActive()
	s.limit(t, pick[uint64](s, 0, 1<<30, 2<<30))
	s.reserve(t, t.quota>>30)
	t.settle(s.now())
	return true
}

func (s *sequence) limit(t *tenant, bytes uint64) {
	s.logf("limit %v to %d bytes", t, bytes)
	_, err := s.admin.SetQuota(s.ctx, t.name, client.QuotaChange{StorageBytes: &bytes})
	s.must(err)
	t.quota = bytes
}

// reserve sets a small reservation, which only a cluster that cannot lose a node may refuse.
func (s *sequence) reserve(t *tenant, units uint64) {
	s.logf("reserve %d units for %v", units, t)
	_, err := s.admin.SetQuota(s.ctx, t.name, client.QuotaChange{ReservedUnitsPerSecond: &units})
	if status.Code(err) != codes.FailedPrecondition || s.sharedPool().Nodes >= 3 {
		s.must(err)
	}
}

func (s *sequence) sharedPool() *vipkvpb.PoolCapacity {
	pools, err := s.admin.Capacity(s.ctx)
	s.must(err)
	return pools[0]
}

// fillQuota fills a tenant up to its quota with keys outside the model. It must still read and delete. After it has
// deleted them, it must write again once its history has passed, whatever backups, consumers or neighbours hold.
func (s *sequence) fillQuota() bool {
	t := s.drawActive()
	if t.ownHistory != 0 {
		return false
	}
	for _, b := range t.barriers {
		s.must(t.client.ReleaseBarrier(s.ctx, b.Owner, b.At))
	}
	t.barriers = nil
	s.must(s.admin.SetTenantHistory(s.ctx, t.name, 0)) // a copy has that of its source
	time.Sleep(spread)                                 // the count of a new copy begins at 0
	var stored uint64
	s.await(patience, "the count of stored bytes", func() error {
		use, err := s.admin.GetQuota(s.ctx, t.name)
		s.must(err)
		stored = use.GetStoredBytes()
		return unless(use.StoredBytes != nil, use)
	})
	before := t.quota
	s.limit(t, stored+roomBytes)
	added := 0
	s.await(patience, "a full quota", func() error {
		ballast := make([]byte, ballastBytes)
		for i := range ballast {
			ballast[i] = byte(s.rand.Uint32())
		}
		added++
		_, err := t.client.Put(s.ctx, fmt.Append(nil, ballastPrefix, added), ballast, client.PutOptions{IfAbsent: true})
		return unless(!s.expect(err, accepted, quotaFull), "the tenant still writes")
	})
	s.compare(t)
	_, err := t.client.DeleteRange(s.ctx, []byte(ballastPrefix), client.PrefixEnd([]byte(ballastPrefix)), client.DeleteRangeOptions{})
	s.must(err)
	s.await(history+patience, "room after the deletion", func() error {
		_, err := t.client.Put(s.ctx, []byte(ballastPrefix), nil, client.PutOptions{TTL: time.Second})
		s.expect(err, accepted, quotaFull)
		time.Sleep(2 * time.Second)
		return err
	})
	s.limit(t, before)
	time.Sleep(spread)
	if c := s.consumers[t]; c != nil {
		c.unheld = true
	}
	return true
}
