package txn_test

import (
	"context"
	"errors"
	"testing"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/rpcerr"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn"
)

// fences knows of the fence of the test's tenant only what its last Learn has found.
type fences struct {
	stored, known bool
	learns        int
	err           error
}

func (f *fences) Learn(context.Context) error {
	if f.learns++; f.err == nil {
		f.known = f.stored
	}
	return f.err
}

func (f *fences) Fenced(t proto.TenantID) bool { return f.known && t == tenant }

func (f *fences) PrimarySince(proto.TenantID) proto.Timestamp { return 0 }

// hookedOracle calls before ahead of each timestamp.
type hookedOracle struct {
	txn.Oracle
	before func()
}

func (o hookedOracle) Timestamps(ctx context.Context, n int) (proto.Timestamp, error) {
	o.before()
	return o.Oracle.Timestamps(ctx, n)
}

func TestLeaderLearnsOfAFence(t *testing.T) {
	type state struct {
		*bench
		*fences
		epoch          uint64
		whileInItsLane bool
	}
	for name, learn := range map[string]func(*testing.T, *state){
		"from the request": func(t *testing.T, s *state) {
			req := request(1)
			req.Message = &internalpb.CloseTimestampRequest{Fence: true}
			if _, err := execute(t.Context(), s.exec, req); err != nil {
				t.Fatal(err)
			}
		},
		"in a new term": func(_ *testing.T, s *state) { s.engine.SetLeads(proto.FirstUserRange, true) },
		"in a new epoch": func(_ *testing.T, s *state) {
			s.engine.Split(proto.FirstUserRange, keys.Plain(tenant+9, nil))
			s.epoch++
		},
		"while a write waits for its timestamp": func(_ *testing.T, s *state) { s.whileInItsLane = true },
	} {
		t.Run(name, func(t *testing.T) {
			s := &state{fences: &fences{}, epoch: 1}
			s.bench = newBench(nil, func(c *txn.Config) {
				c.Fences, c.Oracle = s.fences, hookedOracle{c.Oracle, func() { s.known = s.known || s.whileInItsLane }}
			})
			put := func(t proto.TenantID) error {
				req := putRequest("k", "v")
				req.Tenant, req.Epoch = t, s.epoch
				_, err := execute(context.Background(), s.exec, req)
				return err
			}
			if err := errors.Join(put(tenant), put(tenant), put(tenant+1)); err != nil || s.learns != 1 {
				t.Fatalf("three writes in one term have read the fences %d times: %v", s.learns, err)
			}
			s.stored = true
			learn(t, s)
			if err := put(tenant); !errors.As(err, new(*rpcerr.TenantStateError)) {
				t.Errorf("a put behind the fence: %v", err)
			}
			prewrite := request(s.epoch)
			prewrite.Message = &internalpb.PrewriteRequest{Start: 1, Primary: []byte("k"),
				Part: &vipkvpb.CommitRequest{Mutations: []*vipkvpb.Mutation{{Key: []byte("k")}}}}
			if _, err := execute(t.Context(), s.exec, prewrite); !errors.As(err, new(*rpcerr.TenantStateError)) {
				t.Errorf("a prewrite behind the fence: %v", err)
			}
			s.err = errors.New("the system range is away")
			if err := put(tenant + 1); err != nil {
				t.Errorf("another tenant waits for the fences: %v", err)
			}
			s.stored, s.whileInItsLane, s.err = false, false, nil
			if err := put(tenant); err != nil {
				t.Errorf("a put after the fence was lifted: %v", err)
			}
		})
	}
}

func TestIdleCopyAcceptsOnlyErasures(t *testing.T) {
	f := &fences{}
	b := newBench(nil, func(c *txn.Config) {
		c.Fences, c.JournalShare = f, func() float64 { return 0 }
		c.Pairing = func(proto.TenantID) proto.Pairing { return proto.Pairing{Standby: f.known, Erasing: f.known} }
	})
	add, redact := request(1), request(1)
	add.Message = &vipkvpb.AppendRequest{Stream: []byte("s"), Records: []*vipkvpb.Record{{Body: []byte("x")}}}
	redact.Message = &vipkvpb.RedactRequest{Stream: []byte("s"), Seq: 1}
	if _, err := execute(t.Context(), b.exec, add); err != nil {
		t.Fatal(err)
	}
	f.stored, f.known = true, true
	if _, err := execute(t.Context(), b.exec, add); !errors.As(err, new(*rpcerr.TenantStateError)) {
		t.Errorf("an append: %v", err)
	}
	if _, err := execute(t.Context(), b.exec, redact); err != nil {
		t.Errorf("a redaction: %v", err)
	}
}
