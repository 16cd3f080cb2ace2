package quota_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/rpcerr"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

const backupHoldBytes = 5000

func (c *cluster) yield(_ context.Context, req *internalpb.TenantHoldsRequest) error {
	c.yields <- req
	return nil
}

func TestHoldsYieldOnceAndOnlyIfThatHelps(t *testing.T) {
	type held = internalpb.HeldBytes
	from := uint64(proto.MakeTimestamp(1000, 0))
	for name, tc := range map[string]struct {
		stored          uint64 // the quota is 10,000
		held            *held
		full            bool
		consumers, jobs bool // yield
	}{
		"consumers below the quota":       {stored: 9999, held: &held{Consumers: 9000, ConsumersFrom: from}},
		"consumers at the quota":          {stored: 10_000, held: &held{Consumers: 1, ConsumersFrom: from}, consumers: true},
		"full without the consumers":      {stored: 12_000, held: &held{Consumers: 2000, ConsumersFrom: from}, full: true},
		"consumers that have moved on":    {stored: 12_000, held: &held{Consumers: 3000}},
		"backups at the limit":            {stored: 10, held: &held{Backups: 5000, BackupsChurn: 5000, BackupsFrom: from}},
		"backups above the limit":         {stored: 10, held: &held{Backups: 5001, BackupsChurn: 5001, BackupsFrom: from}, jobs: true},
		"a large tenant":                  {stored: 7000, held: &held{Backups: 7000, BackupsChurn: 7000, BackupsFrom: from}},
		"a tenant that has deleted all":   {held: &held{Backups: 90_000, BackupsChurn: 9000, BackupsFrom: from}},
		"backups whose hold has moved on": {held: &held{Backups: 90_000}},
	} {
		synctest.Test(t, func(t *testing.T) {
			c := start(t, &vipkvpb.Quota{StorageBytes: 10_000})
			c.driver.Report(1, &internalpb.UseReport{Ranges: []*internalpb.RangeBytes{{RangeId: 1, Whole: true,
				Tenants: map[uint32]uint64{1: tc.stored}, Held: map[uint32]*held{1: tc.held}}}})
			time.Sleep(5 * time.Second)
			if _, full := errors.AsType[*rpcerr.QuotaFullError](c.put(0, 1)); full != tc.full {
				t.Errorf("%s: full is %v", name, full)
			}
			var req *internalpb.TenantHoldsRequest
			if len(c.yields) > 0 {
				req = <-c.yields
			}
			if len(c.yields) > 0 || req.GetYieldConsumers() >= from != tc.consumers || req.GetYieldBackups() == from != tc.jobs {
				t.Errorf("%s: the yield %v, and %d more", name, req, len(c.yields))
			}
		})
	}
}

// A yield spares the holds that are still within the history, even those in the older half. They yield when their time comes.
func TestSparedHoldYieldsLater(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, now := start(t, &vipkvpb.Quota{StorageBytes: 10_000}), time.Now()
		for _, lag := range []time.Duration{20 * time.Minute, 14 * time.Minute} {
			from := uint64(proto.MakeTimestamp(now.Add(-lag).UnixMilli(), 0))
			c.driver.Report(1, &internalpb.UseReport{Ranges: []*internalpb.RangeBytes{{RangeId: 1, Whole: true,
				Tenants: map[uint32]uint64{1: 12_000}, Held: map[uint32]*internalpb.HeldBytes{1: {Consumers: 3000, ConsumersFrom: from}}}}})
			time.Sleep(time.Minute)
			if len(c.yields) != 1 || (<-c.yields).YieldConsumers < from {
				t.Fatalf("the hold of the consumer that lags by %v has not yielded once", lag)
			}
		}
	})
}
