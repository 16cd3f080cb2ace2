package internaltenant_test

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/vipkv/vipkv/kv/activity/internaltenant"
	"github.com/vipkv/vipkv/kv/gateway/route"
	"github.com/vipkv/vipkv/kv/gateway/route/routetest"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn"
	"github.com/vipkv/vipkv/txn/mvcc"
	"github.com/vipkv/vipkv/txn/txntest"
)

// ranges is a real executor over ranges in memory.
type ranges struct {
	engine  *txntest.Engine
	exec    *txn.Executor
	stamps  atomic.Uint64
	creates int
}

func (r *ranges) Timestamps(_ context.Context, count int) (proto.Timestamp, error) {
	first := r.stamps.Add(uint64(count)) - uint64(count)
	return proto.MakeTimestamp(time.Now().UnixMilli(), 0) + proto.Timestamp(first), nil
}

func (r *ranges) Lookup(_ context.Context, key []byte, _ int) ([]*internalpb.RangeLocation, error) {
	d := r.engine.RangeOf(key)
	return []*internalpb.RangeLocation{routetest.Range(d.RangeId, string(d.Start), string(d.End), d.Epoch.Version, 1)}, nil
}

func (r *ranges) Endpoint(proto.StoreID) string { return "" }

func (r *ranges) Execute(ctx context.Context, _ proto.StoreID, cmd *mvcc.Command) (*mvcc.Response, error) {
	return r.exec.Execute(ctx, cmd)
}

func open(v version.Version) (*internaltenant.Store, *ranges) {
	r := &ranges{engine: txntest.NewEngine(nil)}
	rc, tc := route.DefaultConfig(), txn.DefaultConfig()
	rc.Ranges, tc.Engine, tc.Oracle, tc.Draw = r, r.engine, r, func([]byte) {}
	tc.SealerFor = func(context.Context, proto.TenantID) (mvcc.Sealer, error) { return txntest.Sealer{}, nil }
	tc.Recover = func(context.Context, proto.TenantID, *mvcc.LockedError) {}
	r.exec = txn.NewExecutor(tc)
	return internaltenant.New(internaltenant.Config{Router: route.New(rc), ClusterVersion: version.Fixed(v),
		Create: func(context.Context) error { r.creates++; return nil },
		NowMs:  func() int64 { return time.Now().UnixMilli() }}), r
}

func TestKeysSpanRangesAndExpire(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, r := open(version.Newest)
		at := keys.Plain(keys.InternalTenant, []byte("k300"))
		r.engine.Split(proto.RangeID(r.engine.RangeOf(at).RangeId), at)
		var puts []*vipkvpb.Mutation
		for i := range 600 {
			puts = append(puts, &vipkvpb.Mutation{Key: fmt.Appendf(nil, "k%03d", i), TtlMs: int64(i%2) * 1000})
		}
		if err := s.Write(t.Context(), puts...); err != nil {
			t.Fatal(err)
		}
		for _, want := range []int{600, 300} {
			page, err := s.Scan(t.Context(), &vipkvpb.ScanRequest{})
			if err != nil || len(page.Items) != want || r.creates != 1 {
				t.Fatalf("%d keys after %d creations, error %v; want %d after 1", len(page.GetItems()), r.creates, err, want)
			}
			time.Sleep(2 * time.Second)
		}
	})
}

func TestAppendSetsRetention(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _ := open(version.Newest)
		name := []byte("events/1")
		for i, keep := range []time.Duration{time.Hour, time.Hour, 0} {
			time.Sleep(time.Second)
			req := &vipkvpb.AppendRequest{Stream: name, Records: []*vipkvpb.Record{{Body: []byte("x")}}}
			if _, err := s.Append(t.Context(), req, keep); err != nil {
				t.Fatal(err)
			}
			page, err := s.Read(t.Context(), &vipkvpb.ReadRequest{Stream: name})
			if err != nil || len(page.Records) != i+1 || page.Head.KeepMs != keep.Milliseconds() {
				t.Fatalf("read %v, error %v; want %d records that are kept for %v", page, err, i+1, keep)
			}
		}
		if list, err := s.List(t.Context(), &vipkvpb.ListRequest{}); err != nil || len(list.Streams) != 1 {
			t.Fatalf("listed %v, error %v", list, err)
		}
	})
}

func TestNothingIsWrittenBehindTheGate(t *testing.T) {
	s, r := open(version.Quotas - 1)
	err := s.Write(t.Context(), &vipkvpb.Mutation{Key: []byte("k")})
	if _, closed := errors.AsType[*version.ClosedError](err); !closed || s.Available() || r.creates != 0 {
		t.Errorf("error %v, available %t, %d creations", err, s.Available(), r.creates)
	}
}

func TestWriteIfNeedsTheScannedVersion(t *testing.T) {
	s, _ := open(version.Newest)
	m := &vipkvpb.Mutation{Key: []byte("k")}
	if err := s.Write(t.Context(), m); err != nil {
		t.Fatal(err)
	}
	page, err := s.Scan(t.Context(), &vipkvpb.ScanRequest{})
	if err != nil {
		t.Fatal(err)
	}
	for _, current := range []bool{true, false} {
		if err := s.WriteIf(t.Context(), m, page.Items[0].Version); (err == nil) != current {
			t.Errorf("the version is current: %t; error %v", current, err)
		}
	}
}
