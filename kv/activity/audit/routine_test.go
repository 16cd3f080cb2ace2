package audit

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/act"
	"github.com/vipkv/vipkv/proto/version"
	"github.com/vipkv/vipkv/raftstore/engine"
)

func backupCall(name string, tenant, host int) act.Act {
	return act.Act{Kind: act.Bulk, Name: name, Outcome: act.OK, TenantID: proto.TenantID(tenant), Credential: "job",
		Role: "backup", From: fmt.Sprintf("[fd00::%x]:1", host)}
}

// A job runs every five minutes from a new address. It reads 100 tenants a second, each through any of six nodes.
func TestADayOfBackupsAddsFewRecords(t *testing.T) {
	const tenants, runs, changesPerRun = 5000, 288, 2 // BeginBackup and FinishBackup
	nodes := []*routines{newRoutines(), newRoutines(), newRoutines(), newRoutines(), newRoutines(), newRoutines()}
	now, random, named := time.Now(), rand.New(rand.NewPCG(1, 1)), map[string]int{}
	records, sent, counted := 2*changesPerRun*runs, uint64(0), uint64(0)
	note := func(rs ...Record) {
		for _, r := range rs {
			records, counted = records+1, counted+max(1, r.Repeats)
			for _, tenant := range append(r.Tenants, TenantLabel(r.Tenant, r.TenantID)) {
				named[r.Act+tenant]++
			}
			if line, _ := testKey().seal(r); len(line) > 2*fileBytes/batchMax {
				t.Fatalf("a record has %d bytes", len(line))
			}
		}
	}
	call := func(a act.Act) {
		if sent++; !isRoutine(a) || nodes[random.IntN(len(nodes))].add(a, now) {
			note(recordOf(a, now))
		}
	}
	for run := range runs {
		call(backupCall("ReadClusterRecords", 0, run))
		for second := 0; second < 300; second += 5 {
			for tenant := 100 * second; tenant < min(100*(second+5), tenants); tenant++ {
				call(backupCall("ReadBackup", tenant+1, run))
				call(act.Act{Kind: act.Key, Name: "LoadKeys", Outcome: act.OK, TenantID: proto.TenantID(tenant + 1)})
			}
			if 100*second < tenants {
				call(backupCall("RenewBackup", 0, run))
			}
			now = now.Add(5 * time.Second)
			for _, n := range nodes {
				note(n.due(now, false)...)
			}
		}
	}
	for _, n := range nodes {
		note(n.due(now, true)...)
	}
	if t.Logf("%d records", records); records > 2*tenants || counted != sent {
		t.Errorf("%d records count %d of %d acts", records, counted, sent)
	}
	for tenant := range tenants {
		if n := named[fmt.Sprint("ReadBackup#", tenant+1)]; n != len(nodes) {
			t.Fatalf("tenant %d is named %d times, want once by each node", tenant+1, n)
		}
	}
}

func TestATenantsBackupsAreListedForEachDay(t *testing.T) {
	for gate, wanted := range map[version.Version]int{version.Corrections: 2, version.Corrections - 1: 4} {
		synctest.Test(t, func(t *testing.T) {
			n := start(t, Dir{engine.MemFS(), "audit"}, &memStream{})
			n.Log.cfg.ClusterVersion = version.Fixed(gate)
			for run := range 4 {
				pass(9 * time.Hour)
				for tenant := range 300 {
					n.Log.Record(backupCall("ReadBackup", tenant+1, run))
				}
			}
			if got := n.list(Filter{Tenant: "acme", TenantIDs: []uint32{299}}); len(got) != wanted {
				t.Errorf("at version %d, %d records name the tenant, want %d", gate, len(got), wanted)
			}
			want(t, "sums", n.verify())
		})
	}
}
