package txn_test

import (
	"context"
	"testing"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/storage"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn"
	"github.com/vipkv/vipkv/txn/mvcc"
	"github.com/vipkv/vipkv/txn/txntest"
)

// numberedSealer puts the id of a data key before each envelope.
type numberedSealer struct{ active byte }

func (s *numberedSealer) Seal(dst []byte, m storage.Meta, plain []byte) ([]byte, error) {
	return txntest.Sealer{}.Seal(append(dst, s.active), m, plain)
}

func (s *numberedSealer) Open(dst []byte, m storage.Meta, envelope []byte) ([]byte, error) {
	return txntest.Sealer{}.Open(dst, m, envelope[1:])
}

func (s *numberedSealer) ActiveDEK() uint32 { return uint32(s.active) }

func (s *numberedSealer) SealedBy(envelope []byte) uint32 { return uint32(envelope[0]) }

func (s *numberedSealer) Reseal(dst []byte, m storage.Meta, envelope []byte) ([]byte, error) {
	plain, err := s.Open(nil, m, envelope)
	if err != nil {
		return nil, err
	}
	return s.Seal(dst, m, plain)
}

func (s *numberedSealer) configure(cfg *txn.Config) {
	cfg.SealerFor = func(context.Context, proto.TenantID) (mvcc.Sealer, error) { return s, nil }
	cfg.Recover = func(context.Context, proto.TenantID, *mvcc.LockedError) {}
}

// reseal sends a step of a rotation to data key 2. If found is nil, it is the first read.
func (b *bench) reseal(t *testing.T, found *internalpb.ResealResponse) (*mvcc.Response, error) {
	req := request(1)
	req.NoWait, req.Message = true, &internalpb.ResealRequest{Dek: 2, From: keys.Data(keys.TenantPrefix(tenant))}
	if found != nil {
		req.Message = &internalpb.ResealRequest{Dek: 2, From: found.Next, Last: found.Last}
	}
	return execute(t.Context(), b.exec, req)
}

// Garbage collection takes no latches, so it can remove a version between a reseal's view and its log entry.
func TestResealRevivesNoRemovedVersion(t *testing.T) {
	var b *bench
	sealer, collected := &numberedSealer{1}, false
	b = newBench(func(_ proto.RangeID, cmd *internalpb.Command) txntest.Fault {
		if cmd.GetWrite() != nil && sealer.active == 2 && !collected {
			collected = true
			now, _ := b.oracle.Timestamps(t.Context(), 1)
			b.collect(t, now)
		}
		return txntest.None
	}, sealer.configure)
	for range 3 {
		if _, err := execute(t.Context(), b.exec, putRequest("k", "v")); err != nil {
			t.Fatal(err)
		}
	}
	sealer.active = 2
	resp, err := b.reseal(t, nil)
	found := mvcc.AnswerOf[*internalpb.ResealResponse](resp)
	if err != nil || len(found.Last) == 0 {
		t.Fatalf("%v, %v", resp, err)
	}
	if _, err := b.reseal(t, found); err == nil || !collected {
		t.Fatal("the reseal took effect after a collection")
	}
	if resp, err = b.reseal(t, found); mvcc.AnswerOf[*internalpb.ResealResponse](resp).GetResealed() != 1 {
		t.Fatalf("the second attempt: %v, %v", resp, err)
	}
	if resp, err = b.reseal(t, nil); err != nil || len(mvcc.AnswerOf[*internalpb.ResealResponse](resp).Last) > 0 {
		t.Fatalf("a stale version is left: %v, %v", resp, err)
	}
	b.checkIdle(t)
}

// An intent under an old key becomes a version under that key, so a pass must not get by it.
func TestResealStopsAtAStaleIntent(t *testing.T) {
	stream := []byte("talk")
	for name, r := range map[string]*internalpb.PrewriteRequest{
		"key": {Primary: keys.Routing(keys.Plain(tenant, []byte("k"))),
			Part: &vipkvpb.CommitRequest{Mutations: []*vipkvpb.Mutation{{Key: []byte("k"), Value: []byte("v")}}}},
		"stream": {Primary: keys.Routing(keys.StreamHead(tenant, stream)),
			Part: &vipkvpb.CommitRequest{Appends: []*vipkvpb.AppendRequest{
				{Stream: stream, Records: []*vipkvpb.Record{{Body: []byte("v")}}}}}},
	} {
		for written, wantLocked := range map[byte]bool{1: true, 2: false} {
			sealer := &numberedSealer{written}
			b := newBench(nil, sealer.configure)
			start, _ := b.oracle.Timestamps(t.Context(), 1)
			req := request(1)
			r.Start, r.UntilMs, req.Message = uint64(start), start.Physical()+10_000, r
			if _, err := execute(t.Context(), b.exec, req); err != nil {
				t.Fatal(name, err)
			}
			sealer.active = 2
			resp, err := b.reseal(t, nil)
			if locked := mvcc.AnswerOf[*internalpb.Locked](resp) != nil; err != nil || locked != wantLocked {
				t.Errorf("intent on a %s under data key %d: %v, %v", name, written, resp, err)
			}
		}
	}
}
