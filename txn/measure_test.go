package txn_test

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn"
	"github.com/vipkv/vipkv/txn/fair"
	"github.com/vipkv/vipkv/txn/traffic"
)

func TestLoadCountsTheShedCallsOfItsTenant(t *testing.T) {
	// loadOfAPut returns the load of one put, after a call of some tenant has reported unsent calls.
	loadOfAPut := func(of proto.TenantID, unsent uint32) float64 {
		var now atomic.Int64
		clock := func() time.Duration { return time.Duration(now.Load()) }
		scheduler, meter := fair.New(fair.Config{Clock: clock}), traffic.New(clock)
		for scheduler.CallCounts().Queued == 0 { // only a full node believes such a report
			filler := new(fair.Call)
			filler.Init(fair.Caller{Tenant: tenant + 2})
			ctx, giveUp := context.WithCancel(t.Context())
			time.AfterFunc(10*time.Millisecond, giveUp)
			_ = scheduler.Start(ctx, filler) // the last one waits in vain
		}
		var call fair.Call
		call.Init(fair.Caller{Tenant: of, Unsent: unsent})
		if err := scheduler.Start(t.Context(), &call); err != nil {
			t.Fatal(err)
		}
		now.Add(int64(time.Second))
		scheduler.Finish(&call, true)
		b := newBench(nil, func(c *txn.Config) { c.Scheduler, c.Meter, c.Clock = scheduler, meter, clock })
		if _, err := b.call(t.Context(), putRequest("k", "v")); err != nil {
			t.Fatal(err)
		}
		b.exec.Drain()
		now.Add(int64(10 * time.Second))
		_, load := meter.Collect(func(proto.RangeID, uint64) bool { return true })
		return load
	}
	served := loadOfAPut(tenant, 0)
	for _, c := range []struct {
		of     proto.TenantID
		unsent uint32
		want   float64
	}{{tenant, 2, 3}, {tenant, 1000, 4}, {tenant + 1, 2, 1}} {
		if got := loadOfAPut(c.of, c.unsent) / served; !(got > c.want-0.01 && got < c.want+0.01) {
			t.Errorf("%d unsent calls of tenant %d multiply the load by %.2f, want %v", c.unsent, c.of, got, c.want)
		}
	}
}

func TestCachedInboxCountsAsOneRead(t *testing.T) {
	var now atomic.Int64
	clock := func() time.Duration { return time.Duration(now.Load()) }
	meter := traffic.New(clock)
	w := newWarmRoom(t, func(c *txn.Config) { c.Meter, c.Clock = meter, clock })
	loadOf := func(call func()) float64 {
		call()
		now.Add(int64(10 * time.Second))
		ranges, load := meter.Collect(func(proto.RangeID, uint64) bool { return true })
		for _, r := range ranges {
			load += r.ReadLoad
		}
		return load
	}
	loadOf(w.exec.Drain)
	if share := loadOf(func() { w.hasInbox() }) / loadOf(func() { w.shows("u1") }); !(share > 0.5 && share < 1.5) {
		t.Errorf("an inbox with one conversation counts as %.2f pages", share)
	}
}

func TestFullBackupsAreNoLoad(t *testing.T) {
	var now atomic.Int64
	clock := func() time.Duration { return time.Duration(now.Load()) }
	meter := traffic.New(clock)
	b := newBench(nil, func(c *txn.Config) { c.Meter, c.Clock = meter, clock })
	put, err := b.call(t.Context(), putRequest("k", "v"))
	if err != nil {
		t.Fatal(err)
	}
	loadOfBackup := func(from uint64) float64 {
		req := putRequest("k", "v")
		req.Message = &internalpb.RoundRequest{Backup: vipkvpb.BackupSection_BACKUP_SECTION_KEYS, From: from,
			To: put.Message.(*vipkvpb.PutResponse).Version}
		if _, err := b.call(t.Context(), req); err != nil {
			t.Fatal(err)
		}
		b.exec.Drain()
		now.Add(int64(10 * time.Second))
		_, load := meter.Collect(func(proto.RangeID, uint64) bool { return true })
		return load
	}
	loadOfBackup(1) // has the put's load too
	if full, incremental := loadOfBackup(0), loadOfBackup(1); full != 0 || incremental == 0 {
		t.Errorf("a full backup has a load of %v, and an incremental one of %v", full, incremental)
	}
}

func TestWorkIsCountedForItsTenant(t *testing.T) {
	clock, counted := func() time.Duration { return 0 }, map[proto.TenantID]float64{}
	b := newBench(nil, func(c *txn.Config) {
		c.Meter, c.Clock, c.CountWork = traffic.New(clock), clock, func(of proto.TenantID, work float64) { counted[of] += work }
	})
	if _, err := b.call(t.Context(), putRequest("k", "v")); err != nil {
		t.Fatal(err)
	}
	if b.exec.Drain(); len(counted) != 1 || counted[tenant] < 1 || counted[tenant] > 2 {
		t.Errorf("a small put counts as %v", counted)
	}
}
