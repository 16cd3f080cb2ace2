package custody

import (
	"context"
	"encoding/binary"
	"errors"
	"math/rand/v2"
	"slices"
	"sort"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/kv/tenant"
	"github.com/vipkv/vipkv/kv/tenant/spans"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
)

const (
	rowCount    = 1200
	commandTime = 30 * time.Millisecond
)

func rowKey(i int) []byte { return keys.Plain(7, binary.BigEndian.AppendUint16(nil, uint16(i))) }

// rows answers ResealRequests, each for at most two rows.
type rows struct {
	mu       sync.Mutex
	resealed [rowCount]bool
	fails    func() bool
}

func (r *rows) send(_ context.Context, cmd *mvcc.Command) (*mvcc.Response, error) {
	time.Sleep(commandTime)
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.fails != nil && r.fails() {
		return nil, errors.New("no leader")
	}
	req, resp := cmd.Message.(*internalpb.ResealRequest), &internalpb.ResealResponse{}
	from := sort.Search(rowCount, func(i int) bool { return keys.Compare(keys.Data(rowKey(i)), req.From) >= 0 })
	next := min(from+2, rowCount)
	if len(req.Last) > 0 {
		copy(r.resealed[from:], []bool{true, true})
	} else if old := slices.Index(r.resealed[from:next], false); old >= 0 {
		next, resp.Last = from+old, keys.Data(rowKey(next-1))
	}
	if next < rowCount {
		resp.Next = keys.Data(rowKey(next))
	}
	return &mvcc.Response{Message: resp}, nil
}

func (r *rows) keeper(v version.Version) *rotator {
	return &rotator{Keeper: &Keeper{cfg: Config{Send: r.send, ClusterVersion: version.Fixed(v)}}}
}

func newPass(phase vipkvpb.KeyRotationPhase) *tenant.Rotation {
	return &tenant.Rotation{Tenant: 7, RotationRecord: &internalpb.RotationRecord{
		Next: keys.Data(keys.TenantPrefix(7)), Progress: &vipkvpb.KeyRotation{Phase: phase}}}
}

func evenRanges(size, leaders int) (all spans.Ranges) {
	for i := 0; i < rowCount; i += size {
		all = append(all, spans.Range{Start: rowKey(i), Leader: proto.StoreID(len(all) % leaders)})
	}
	return all
}

func TestPassSendsOneCommandAtATimeToEachLeader(t *testing.T) {
	const serial = rowCount * commandTime
	for _, c := range []struct {
		version version.Version
		leaders int
		want    time.Duration
	}{{version.Newest, 1, serial}, {version.Newest, 3, serial / 3}, {version.Newest, 24, serial / 24}, {version.Resumption - 1, 3, serial}} {
		synctest.Test(t, func(t *testing.T) {
			k, began := new(rows).keeper(c.version), time.Now()
			for rot := newPass(resealing); len(rot.Next) > 0; {
				if err := k.resealForATurn(t.Context(), rot, evenRanges(50, c.leaders)); err != nil || c.want == serial && rot.Pending != nil {
					t.Fatalf("%+v: %v, %v", c, rot, err)
				}
			}
			if took := time.Since(began); took != c.want {
				t.Errorf("%+v: the pass took %v", c, took)
			}
		})
	}
}

// Each turn has other borders and leaders. Commands fail, and some turns are not saved.
func TestPassMissesNoRow(t *testing.T) {
	for seed := range uint64(20) {
		synctest.Test(t, func(t *testing.T) {
			random := rand.New(rand.NewPCG(seed, 0))
			r := &rows{fails: func() bool { return random.IntN(10) == 0 }}
			for rot := newPass(resealing); len(rot.Next) > 0; {
				saved := gproto.CloneOf(rot.RotationRecord)
				_ = r.keeper(version.Newest).resealForATurn(t.Context(), rot, evenRanges(1+random.IntN(20), 1+random.IntN(200)))
				if len(rot.Pending) > spansMax {
					t.Fatalf("the record has %d spans", len(rot.Pending))
				}
				if random.IntN(4) == 0 {
					rot.RotationRecord = saved
				}
			}
			if old := slices.Index(r.resealed[:], false); old >= 0 {
				t.Errorf("row %d still needs the old key", old)
			}
		})
	}
}

func TestCheckingPassRecordsAnOldValueBeforeItWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, rot := new(rows), newPass(checking)
		for _, writes := range []bool{false, true} {
			err := r.keeper(version.Newest).resealForATurn(t.Context(), rot, evenRanges(50, 3))
			if wrote := slices.Contains(r.resealed[:], true); err != nil || !rot.PassResealed || wrote != writes {
				t.Fatalf("wrote: %t; %v, %v", wrote, rot, err)
			}
		}
	})
}

// The record is one of the gate Resumption. A sample cannot have it, because its spans arise only from the timing of several leaders.
func TestPassContinuesWithStoredSpans(t *testing.T) {
	const row10, row20, row1024 = "\x03\x00\x00\x00\x07k\x00\x0a\x00", "\x03\x00\x00\x00\x07k\x00\x14\x00", "\x03\x00\x00\x00\x07k\x04\x00\x00"
	const stored = "\x0a\x04\x08\x02\x10\x03" + "\x12\x09" + row10 + "\x18\x01" +
		"\xe2\x03\x16\x0a\x09" + row10 + "\x12\x09" + row20 + "\xe2\x03\x0b\x0a\x09" + row1024
	synctest.Test(t, func(t *testing.T) {
		r, rot := new(rows), newPass(resealing)
		err := gproto.Unmarshal([]byte(stored), rot.RotationRecord)
		for err == nil && len(rot.Next) > 0 {
			err = r.keeper(version.Newest).resealForATurn(t.Context(), rot, evenRanges(50, 3))
		}
		for i, resealed := range r.resealed {
			if pending := i >= 10 && i < 20 || i >= 1024; err != nil || resealed != pending {
				t.Fatalf("row %d is resealed: %t; %v", i, resealed, err)
			}
		}
	})
}
