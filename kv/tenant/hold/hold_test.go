package hold_test

import (
	"testing"
	"time"

	"github.com/vipkv/vipkv/kv/tenant/hold"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

func TestEachTenantHasItsOwnSafePoints(t *testing.T) {
	at := func(ms int64) uint64 { return uint64(proto.MakeTimestamp(ms, 0)) }
	s := hold.At(proto.Timestamp(at(1000)), 100*time.Millisecond, []*internalpb.BarriersRecord{
		{Tenant: 2, Barriers: []*vipkvpb.Barrier{{At: at(700), ExpiresMs: 1001}}},
		{Tenant: 3, Consumers: []*internalpb.ConsumerHold{
			{At: at(600), HeldFrom: at(600), KeepMs: 401}, {At: at(100), HeldFrom: at(100), KeepMs: 900}}},
		{Tenant: 6, BackupsYielded: at(800)},
	}, []*internalpb.HoldRecord{
		{At: at(800), RunAt: at(850), ExpiresMs: 1001, Failed: []*vipkvpb.BackupFailure{{Id: 4, HoldAt: at(300)}, {Id: 5}}},
		{At: at(200), ExpiresMs: 1001, Tenants: []uint32{7}},
		{At: at(100), ExpiresMs: 1000},
	})
	for tenant, want := range map[proto.TenantID][3]int64{
		proto.SystemTenant:  {900, 900, 900},
		1:                   {900, 900, 800},
		2:                   {700, 700, 700}, // a barrier
		3:                   {900, 600, 600}, // one consumer holds, and the hold of the other has ended
		4:                   {900, 900, 300}, // its backup has failed
		5:                   {900, 900, 850}, // only the run in progress needs it
		6:                   {900, 900, 850}, // the job's hold has yielded
		7:                   {900, 900, 200}, // a job of its own
		8:                   {900, 900, 800},
		keys.InternalTenant: {900, 900, 900},
	} {
		if got := [3]int64{s.Plain.Of(tenant).Physical(), s.Own.Of(tenant).Physical(), s.All.Of(tenant).Physical()}; got != want {
			t.Errorf("tenant %d: %v, want %v", tenant, got, want)
		}
	}
}
