package txn_test

import (
	"errors"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn"
	"github.com/vipkv/vipkv/txn/mvcc"
	"github.com/vipkv/vipkv/txn/txntest"
)

// putForTenants writes one key for each of 40 tenants while other writes are in flight. It returns the number of
// their log entries and each tenant's error. If split is true, the range's epoch changes before any entry is applied.
func putForTenants(t *testing.T, v version.Version, split bool) (b *bench, entries int, errs []error) {
	gate := make(chan struct{})
	var mu sync.Mutex
	b = newBench(func(_ proto.RangeID, cmd *internalpb.Command) txntest.Fault {
		<-gate
		mu.Lock()
		defer mu.Unlock()
		if writes := append(cmd.GetWrites().GetWrites(), cmd.GetWrite()); writes[0].Tenant <= 40 {
			entries++
		}
		return txntest.None
	}, func(c *txn.Config) { c.ClusterVersion = version.Fixed(v) })
	errs = make([]error, 40)
	var wg sync.WaitGroup
	for i := range 36 { // enough in flight that the tenants wait for one wave
		wg.Go(func() {
			req := putRequest("k", "v")
			req.Tenant = proto.TenantID(100 + i)
			_, _ = execute(t.Context(), b.exec, req) // fails after a split
		})
		synctest.Wait()
	}
	for i := range errs {
		wg.Go(func() {
			req := putRequest("k", fmt.Sprint(i))
			req.Tenant = proto.TenantID(i + 1)
			_, errs[i] = execute(t.Context(), b.exec, req)
		})
	}
	time.Sleep(time.Second)
	if split {
		b.engine.Split(proto.FirstUserRange, []byte{0, 0, 0, 20})
	}
	close(gate)
	wg.Wait()
	b.checkIdle(t)
	return b, entries, errs
}

func TestTenantsShareAnEntryBehindItsGate(t *testing.T) {
	for v, want := range map[version.Version]int{version.SharedEntries - 1: 40, version.SharedEntries: 1} {
		synctest.Test(t, func(t *testing.T) {
			b, entries, errs := putForTenants(t, v, false)
			if err := errors.Join(errs...); err != nil || entries != want {
				t.Fatalf("version %d: %d entries, want %d: %v", v, entries, want, err)
			}
			for i := range errs {
				req := getRequest("k", 0)
				req.Tenant = proto.TenantID(i + 1)
				resp, err := execute(t.Context(), b.exec, req)
				if got := mvcc.AnswerOf[*vipkvpb.GetResponse](resp).GetValue(); string(got) != fmt.Sprint(i) {
					t.Errorf("tenant %d reads %q: %v", i+1, got, err)
				}
			}
		})
	}
}

func TestEachWriteOfARejectedSharedEntryFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, _, errs := putForTenants(t, version.SharedEntries, true)
		for i, err := range errs {
			if _, stale := errors.AsType[*rpcerr.StaleEpochError](err); !stale {
				t.Errorf("tenant %d: %v", i+1, err)
			}
		}
	})
}

func TestOneTenantCannotFlushTheCacheOfAnother(t *testing.T) {
	b := newBench(nil, func(c *txn.Config) { c.NewestBytes = 256 << 10 })
	touch := func(tenant proto.TenantID, count int, write bool) {
		for i := range count {
			requests := []*mvcc.Request{putRequest(fmt.Sprint(i), "v"), getRequest(fmt.Sprint(i), 0)}
			if !write {
				requests = requests[1:]
			}
			for _, req := range requests {
				req.Tenant = tenant
				if _, err := execute(t.Context(), b.exec, req); err != nil {
					t.Fatal(err)
				}
			}
		}
	}
	touch(1, 100, true)
	touch(2, 6000, true)
	before := b.exec.NewestStats().Hits
	touch(1, 100, false)
	if hits := b.exec.NewestStats().Hits - before; hits < 95 {
		t.Errorf("%d of 100 keys are still cached", hits)
	}
}
