package member

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/vipkv/vipkv/kv/gateway/route"
	"github.com/vipkv/vipkv/kv/gateway/systemkv"
	"github.com/vipkv/vipkv/kv/tenant"
	"github.com/vipkv/vipkv/kv/tenant/tenanttest"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/storage"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/raftstore"
	"github.com/vipkv/vipkv/raftstore/raftstoretest"
	"github.com/vipkv/vipkv/txn"
	"github.com/vipkv/vipkv/txn/mvcc"
	"github.com/vipkv/vipkv/txn/txntest"
)

// raftstore passes the conformance tests for txn.Engine.
func TestReplicationIsATxnEngine(t *testing.T) {
	txntest.RunEngine(t, func(t *testing.T) txntest.Subject {
		c := raftstoretest.New(t, raftstoretest.Options{Stores: 3})
		c.Place(proto.FirstUserRange, 1, 2, 3)
		store, d := c.WaitLeader(proto.FirstUserRange)
		id := proto.RangeID(d.RangeId)
		return txntest.Subject{
			Engine: replication{store.Calls}, Range: id,
			Split: func(key []byte) error {
				_, _, err := store.Split(t.Context(), id, key)
				return err
			},
			Leave: func() { leave(t, store, id) },
		}
	})
}

// leave hands leadership to any other replica.
func leave(t *testing.T, s *raftstore.Store, id proto.RangeID) {
	t.Helper()
	st, _ := s.Status(id)
	for _, p := range st.Descriptor.Replicas {
		if proto.ReplicaID(p.ReplicaId) != st.Replica {
			if err := s.TransferLeader(t.Context(), id, proto.ReplicaID(p.ReplicaId)); err == nil {
				return
			}
		}
	}
	t.Fatal("nobody took leadership over")
}

// nullSealer does not encrypt: these tests are about the commands' way.
type nullSealer struct{}

func (nullSealer) Seal(dst []byte, _ storage.Meta, p []byte) ([]byte, error) {
	return append(dst, p...), nil
}
func (nullSealer) Open(dst []byte, _ storage.Meta, p []byte) ([]byte, error) {
	return append(dst, p...), nil
}

// clock is a timestamp oracle on the clock of one process.
type clock struct{ last chan proto.Timestamp }

func (c clock) Timestamps(_ context.Context, count int) (first proto.Timestamp, err error) {
	first = max(<-c.last+1, proto.MakeTimestamp(time.Now().UnixMilli(), 0))
	c.last <- first + proto.Timestamp(count) - 1
	return first, nil
}

// oneStore is route.Ranges over the stores of a test cluster.
type oneStore struct {
	c         *raftstoretest.Cluster
	executors map[proto.StoreID]*txn.Executor
}

func (o *oneStore) Lookup(
	_ context.Context, _ []byte, _ int,
) (out []*internalpb.RangeLocation, err error) {
	for _, id := range []proto.RangeID{proto.SystemRange, proto.FirstUserRange} {
		_, d := o.c.WaitLeader(id)
		out = append(out, &internalpb.RangeLocation{Desc: d, LeaderStore: uint64(o.c.LeaderStore(id))})
	}
	return out, nil
}

func (o *oneStore) Execute(
	ctx context.Context, s proto.StoreID, req *mvcc.Command,
) (*mvcc.Response, error) {
	return o.executors[s].Execute(ctx, req)
}

func (o *oneStore) Endpoint(s proto.StoreID) string { return fmt.Sprintf("store %d", s) }

// oneStoreRouter returns a router to a cluster of one store.
func oneStoreRouter(t *testing.T) *route.Router {
	c := raftstoretest.New(t, raftstoretest.Options{Stores: 1, Mem: true})
	store, _ := c.WaitLeader(proto.SystemRange)
	cfg := txn.DefaultConfig()
	last := make(chan proto.Timestamp, 1)
	last <- 0
	cfg.Engine, cfg.Oracle, cfg.Draw = replication{store.Calls}, clock{last}, fillRandom
	cfg.Recover = txntest.NoTransactions
	cfg.SealerFor = func(context.Context, proto.TenantID) (mvcc.Sealer, error) { return nullSealer{}, nil }
	rc := route.DefaultConfig()
	rc.Ranges = &oneStore{c, map[proto.StoreID]*txn.Executor{1: txn.NewExecutor(cfg)}}
	return route.New(rc)
}

// SystemKV passes the conformance tests for the system tenant's keys.
func TestSystemKV(t *testing.T) {
	tenanttest.RunSystemKV(t, func(t *testing.T) tenant.SystemKV {
		router := oneStoreRouter(t)
		return systemkv.KV{Router: router, NowMs: func() int64 { return time.Now().UnixMilli() }}
	})
}
