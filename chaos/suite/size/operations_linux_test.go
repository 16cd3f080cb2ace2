package size_test

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/vipkv/vipkv/chaos/measure"
	"github.com/vipkv/vipkv/chaos/observe"
	"github.com/vipkv/vipkv/chaos/proc/proctest"
	"github.com/vipkv/vipkv/kv/client"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

var (
	nodeMiB    = flag.Int("node-mib", 10<<10, "TestOperations: the size of the large messages, all of which each node has")
	memoryMiB  = flag.Int("memory-mib", 0, "TestOperations: a node's memory, with its page cache; 0: a tenth of -node-mib")
	smallCount = flag.Int("small", 2_000_000, "TestOperations: the number of small messages")
	callRate   = flag.Float64("rate", 100, "TestOperations: the chat's calls a second")
	backupRate = flag.String("backup-rate", "0", "TestOperations: --rate of the backups; 0: no limit")
)

const (
	tenants        = 10
	smallLength    = 100
	largeRooms     = 20
	restoredPrefix = "restored-"
)

// operations is one run of TestOperations.
type operations struct {
	*limitedCluster
	small, large []*chat // of each tenant
	ledger       ledger
	backups      string    // a directory
	newest       backupRun // of the first tenant
	restored     string    // the name of its copy
	table        measure.Table
}

// TestOperations is `make bench CASE=operations`. It fails if a message is lost, a call fails, replicas differ or a node ends.
// It judges no time.
func TestOperations(t *testing.T) {
	texts, memory := begin(t), cmp.Or(*memoryMiB, *nodeMiB/10)
	if unit := tenants * inboxLength * smallLength; *smallCount <= 0 || *smallCount%unit != 0 || *nodeMiB <= 0 || *callRate <= 0 || memory < 256 {
		t.Fatalf("-small must be a positive multiple of %d, -node-mib and -rate positive, and -memory-mib at least 256", unit)
	}
	dir := dataDir(t, fmt.Sprint("operations-", *nodeMiB), texts, *smallCount)
	o := &operations{ledger: ledger{sent: map[[2]string][]client.Record{}}, backups: filepath.Join(dir, "backups"),
		restored: fmt.Sprint(restoredPrefix, time.Now().Unix())}
	must(t, os.RemoveAll(o.backups))
	needSpace(t, dir, int64(*nodeMiB<<20+*smallCount*300))
	largeLength := 1 + (*nodeMiB<<20-1)/(tenants*largeRooms*largeBytes)
	for i := range tenants {
		name := fmt.Sprint("tenant-", i)
		o.small = append(o.small, &chat{tenant: name, prefix: "room", rooms: *smallCount / tenants / smallLength, length: smallLength, texts: texts})
		o.large = append(o.large, &chat{tenant: name, prefix: "file", rooms: largeRooms, length: largeLength})
	}
	o.limitedCluster = startLimited(t, dir, uint64(memory)<<20)
	o.load(dir)
	t.Logf("peak memory until now: %d MiB", o.takePeak()>>20)

	o.table.Addf("during | MiB | seconds | MiB a second | send p50 | send p99 | page p50 | page p99 | inbox p50 | inbox p99 | a node's peak memory, MiB")
	o.underLoad("the chat alone", func() int64 { time.Sleep(3 * *window); return 0 })
	o.underLoad("full backups", o.backUpAll)
	o.underLoad("the replacement of a node", o.replaceNode)
	stored, full := o.leastStored(), o.newest
	o.underLoad("an incremental backup of one tenant", func() int64 { o.newest = o.backUp(0); return 0 })
	o.underLoad("its restore", func() int64 {
		o.cli.Expect(0, "", "restore", "--from", "dir:"+o.backupDir(0), "--tenant", o.small[0].tenant, "--as", o.restored)
		return full.Bytes + o.newest.Bytes
	})
	o.judge()
	o.tidy()
	must(t, o.Stop(1, 2, 3)) // fails if one has ended before
	text := fmt.Sprintf("Each node stores at least %.1f GB, and has %d MiB of memory with its page cache. %d tenants have %d small messages, "+
		"and %d random ones of 64 KiB. The chat makes %.0f calls a second, and backups run with `--rate %s`. Peak memory is without page cache.\n\n%s\n"+
		"Latencies are in ms. All loaded messages and %d acknowledged sends were read back. %s", stored/1e9, memory, tenants, *smallCount,
		tenants*largeRooms*largeLength, *callRate, *backupRate, o.table, o.ledger.count, textsNote())
	proctest.Report(t, *reportFile, unchanged("node-mib", "memory-mib", "small", "rate", "backup-rate"),
		measure.Report{Commit: measure.CommitOf(*binary), Text: text})
}

func (o *operations) chats() []*chat { return slices.Concat(o.large, o.small) }

// load fills one node, and lets the others join. Copies of ranges cost much less than replicated writes.
func (o *operations) load(dir string) {
	o.connect(o.chats(), time.Minute)
	o.tidy()
	for i := range tenants {
		once(o.t, dir, "fill-"+o.small[i].tenant, func() {
			for _, c := range []*chat{o.large[i], o.small[i]} {
				must(o.t, c.create(o.ctx))
				must(o.t, c.fill(o.ctx))
			}
		})
	}
	began := time.Now()
	for o.Len() < nodes {
		sure(o.AddNode(o.ctx))(o.t)
	}
	o.awaitReplicas(0)
	o.t.Logf("three replicas: %v", time.Since(began).Round(time.Second))
	o.connect(o.chats(), 0)
}

// tidy removes the backups, their jobs and the restored tenants, also those of an interrupted run.
func (o *operations) tidy() {
	admin := o.root.Admin()
	for _, job := range sure(admin.ListBackups(o.ctx))(o.t).Jobs {
		must(o.t, admin.ReleaseBackup(o.ctx, &vipkvpb.ReleaseBackupRequest{Job: job.Name}))
	}
	for _, tenant := range sure(admin.ListTenants(o.ctx))(o.t) {
		if strings.HasPrefix(tenant.Name, restoredPrefix) {
			sure(admin.DeleteTenant(o.ctx, tenant.Name))(o.t)
		}
	}
	must(o.t, os.RemoveAll(o.backups))
}

// underLoad adds a row to the report. work returns the bytes that it has moved, or 0 if it has no rate.
func (o *operations) underLoad(name string, work func() int64) {
	beside := func(share float64, do func(*chat, context.Context, int) error, inner func()) string {
		calls := measure.Load{Rate: share * *callRate, Random: true}.During(o.ctx, func(ctx context.Context, _ measure.Call) error {
			c := o.small[rand.IntN(tenants)]
			return do(c, ctx, rand.IntN(c.rooms))
		}, inner)
		if calls.Err != nil {
			o.t.Errorf("during %s, %d of %d calls were served: %v", name, calls.Served, calls.Calls, calls.Err)
		}
		return fmt.Sprintf("%.1f | %.0f", calls.Millis(0.5), calls.Millis(0.99))
	}
	var moved, pages, inboxes string
	timed := func() {
		began := time.Now()
		mib, seconds := float64(work())/(1<<20), time.Since(began).Seconds()
		if moved = fmt.Sprintf("%.0f | %.0f | %.0f", mib, seconds, mib/seconds); mib == 0 {
			moved = fmt.Sprintf(" | %.1f | ", seconds)
		}
		time.Sleep(time.Second) // short work gets some calls too
	}
	sends := beside(0.4, o.ledger.send, func() {
		pages = beside(0.4, (*chat).page, func() { inboxes = beside(0.2, (*chat).inbox, timed) })
	})
	o.table.Addf("%s | %s | %s | %s | %s | %d", name, moved, sends, pages, inboxes, o.takePeak()>>20)
	o.t.Log(strings.Join(o.table[len(o.table)-1], " | "))
	must(o.t, o.ctx.Err())
}

func (o *operations) backupDir(tenant int) string {
	return filepath.Join(o.backups, o.small[tenant].tenant)
}

func (o *operations) backUp(tenant int) backupRun {
	return backUp(o.t, o.cli, o.small[tenant].tenant, o.backupDir(tenant), "--rate", *backupRate)
}

// backUpAll backs up one tenant after the other. To save space, only the first one's backup stays. All jobs keep their holds.
func (o *operations) backUpAll() int64 {
	o.newest = o.backUp(0)
	bytes := o.newest.Bytes
	for i := 1; i < tenants; i++ {
		bytes += o.backUp(i).Bytes
		must(o.t, os.RemoveAll(o.backupDir(i)))
	}
	return bytes
}

// replaceNode kills the last node and deletes its directories. An empty one joins in its place.
func (o *operations) replaceNode() (bytes int64) {
	for _, r := range sure(o.Ranges(o.ctx))(o.t) {
		bytes += int64(r.Bytes)
	}
	admin := o.root.Admin()
	lost := slices.MaxFunc(sure(admin.ListNodes(o.ctx))(o.t), func(a, b *vipkvpb.Node) int { return cmp.Compare(a.Id, b.Id) })
	must(o.t, o.Kill(nodes))
	must(o.t, o.WipeData(nodes))
	must(o.t, o.Start(nodes))
	o.insist("declare the node dead", func() error { return admin.MarkNodeDead(o.ctx, lost.Id) })
	o.awaitReplicas(int(lost.StoreId))
	o.insist("remove the node", func() error { return failure(admin.RemoveNode(o.ctx, lost.Id)) })
	return bytes
}

// insist repeats an action that the cluster refuses until heartbeats have told it the facts.
func (o *operations) insist(what string, action func() error) {
	var err error
	if !observe.Poll(o.ctx, 2*time.Minute, func() bool { err = action(); return err == nil }) {
		o.t.Fatalf("%s: %v", what, err)
	}
}

// leastStored returns the size of the smallest store.
func (o *operations) leastStored() float64 {
	least := math.Inf(1)
	for n := 1; n <= nodes; n++ {
		least = min(least, sure(measure.Metric(o.ctx, "vipkv_store_bytes", o.HTTP(n)))(o.t))
	}
	if least < float64(*nodeMiB<<20) {
		o.t.Errorf("a node stores only %.0f bytes", least)
	}
	return least
}

// judge reads everything from the leaders, and compares the other replicas with theirs.
func (o *operations) judge() {
	began := time.Now()
	o.connect(o.chats(), time.Minute)
	for _, c := range o.chats() {
		must(o.t, o.ledger.check(o.ctx, c, math.MaxUint64))
	}
	for _, c := range []chat{*o.small[0], *o.large[0]} {
		c.Client = tenantClient(o.t, o.root, o.restored)
		if err := o.ledger.check(o.ctx, &c, o.newest.To); err != nil {
			o.t.Fatalf("the restored copy of %v", err)
		}
	}
	o.t.Logf("read back: %v", time.Since(began).Round(time.Second))
	o.cli.Expect(0, "", "config", "set", "verify-rate-bytes", "1GiB")
	defer o.cli.Expect(0, "", "config", "reset", "verify-rate-bytes")
	o.t.Log(strings.TrimSpace(o.cli.Expect(0, "", "range", "verify")))
	o.t.Logf("all checks: %v, peak memory %d MiB", time.Since(began).Round(time.Second), o.takePeak()>>20)
}
