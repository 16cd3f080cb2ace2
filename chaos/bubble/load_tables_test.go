package bubble_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/vipkv/vipkv/chaos/bubble"
	"github.com/vipkv/vipkv/chaos/bubble/bubbletest"
	"github.com/vipkv/vipkv/kv/node"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/raftstore/engine"
	"github.com/vipkv/vipkv/raftstore/engine/faultfs"
)

const (
	tablesIngested = "vipkv_raftstore_tables_ingested_total"
	tablesLogged   = "vipkv_raftstore_tables_logged_total"
)

func (w *loadWorld) metric(name string) float64 { return sure(w.Metrics(w.t.Context()))(w.t)[name] }

// checkTables expects that tables were used, that none stays staged, and that no replica differs.
func (w *loadWorld) checkTables() {
	w.t.Logf("%v tables were ingested, and %v logged", w.metric(tablesIngested), w.metric(tablesLogged))
	if w.metric(tablesIngested) == 0 {
		w.t.Error("all rows went through the log")
	}
	for began := time.Now(); w.metric("vipkv_raftstore_staged_tables") > 0; time.Sleep(time.Second) {
		if time.Since(began) > time.Minute {
			w.t.Fatal("tables stay staged")
		}
	}
	for _, r := range w.ranges() {
		if v := sure(w.admin.VerifyRange(w.t.Context(), r.Start))(w.t); v.Result != vipkvpb.VerificationResult_VERIFICATION_RESULT_EQUAL &&
			v.Result != vipkvpb.VerificationResult_VERIFICATION_RESULT_INCOMPLETE {
			w.t.Error(v)
		}
	}
}

// oneTable begins a load, and returns a request for a range of its own, and its key.
func (w *loadWorld) oneTable() (*vipkvpb.LoadRequest, []byte) {
	l := w.begin(w.t.Context())
	defer l.Close()
	id := l.Tenant().Id
	start := keys.TenantPrefix(proto.TenantID(id))
	sure(w.admin.PrepareLoad(w.t.Context(), &vipkvpb.PrepareLoadRequest{TenantId: id, Key: start, Start: start}))(w.t)
	time.Sleep(2 * time.Second)
	return &vipkvpb.LoadRequest{TenantId: id, AsTable: true, Items: []*vipkvpb.Item{{Key: []byte("k")}}}, start
}

// tableEngine lets a test decide when, and whether, a node adds a table.
type tableEngine struct {
	engine.Engine
	around func(add func() error) error
}

func (e tableEngine) AddTable(ctx context.Context, path string) error {
	return e.around(func() error { return e.Engine.AddTable(ctx, path) })
}

func aroundIngests(f func(n int, add func() error) error) func(*bubble.Options) {
	return func(o *bubble.Options) {
		o.Amend = func(n int, cfg *node.Config) {
			cfg.WrapEngine = func(e engine.Engine) engine.Engine {
				return tableEngine{e, func(add func() error) error { return f(n, add) }}
			}
		}
	}
}

func TestLoadSurvivesTheReplacementOfANode(t *testing.T) {
	withLongLoad(t, 3, func(t *testing.T, w *loadWorld) {
		must(t, w.during(t.Context(), func() {
			sure(w.Add())(t)
			w.PowerLoss(2)
		}))
		must(t, w.WaitHealthy(t.Context(), 3))
	}, func(o *bubble.Options) { o.Tune = func(n *node.Tunables) { n.LostAfter = 5 * time.Second } })
}

// With one full disk, a load goes on through the log. With all, it fails, and can be repeated once there is space.
func TestLoadMeetsFullDisks(t *testing.T) {
	disks := map[int]*faultfs.SmallFS{}
	withLongLoad(t, 3, func(t *testing.T, w *loadWorld) {
		err := w.during(t.Context(), func() {
			must(t, disks[3].Fill(bubbletest.SmallReserve-1<<20))
			time.Sleep(3 * time.Second)
			must(t, errors.Join(disks[1].Fill(bubbletest.SmallReserve-1<<20), disks[2].Fill(bubbletest.SmallReserve-1<<20)))
		})
		if !errors.As(err, new(*rpcerr.DiskFullError)) || w.metric(tablesLogged) == 0 {
			t.Fatalf("after %v logged tables, the load has ended with %v", w.metric(tablesLogged), err)
		}
		disks[1].Grow(bubbletest.SmallDisk)
		disks[2].Grow(bubbletest.SmallDisk)
		time.Sleep(5 * time.Second)
		before := w.metric(tablesIngested)
		if must(t, w.finish(t.Context(), w.begin(t.Context()))); w.metric(tablesIngested) != before {
			t.Error("tables have used the reserve of a disk")
		}
		disks[3].Grow(bubbletest.SmallDisk)
		must(t, w.WaitCaughtUp(t.Context()))
	}, func(o *bubble.Options) {
		o.UntrackedDisks, o.Tune = true, func(n *node.Tunables) { n.DiskReserveBytes = bubbletest.SmallReserve }
		o.WrapFS = func(n int, fs engine.FS) engine.FS {
			disks[n] = faultfs.NewSmallFS(fs, 2*bubbletest.SmallDisk)
			return disks[n]
		}
	})
}

func TestLoadReplacesAReplicaThatDiffers(t *testing.T) {
	var ingests atomic.Int64
	withLongLoad(t, 3, func(t *testing.T, w *loadWorld) {
		if must(t, w.finish(t.Context(), w.begin(t.Context()))); w.metric(`vipkv_verify_checks_total{result="diverged"}`) == 0 {
			t.Error("the tenant serves, and nobody has found the difference")
		}
	}, aroundIngests(func(n int, add func() error) error {
		if n == 3 && ingests.Add(1) == 1 {
			return nil
		}
		return add()
	}))
}

func TestLoadFailsIfAllReplicasDiffer(t *testing.T) {
	var ingests atomic.Int64
	withLoadWorld(t, 3, func(t *testing.T, w *loadWorld) {
		fails(t, w.finish(t.Context(), w.begin(t.Context())), "so the tenant does not serve")
		if phase := sure(w.admin.GetTenant(t.Context(), "acme"))(t).Phase; phase != vipkvpb.TenantPhase_TENANT_PHASE_RESTORING {
			t.Errorf("the tenant is %v", phase)
		}
	}, aroundIngests(func(n int, add func() error) error {
		if n == 3 || n == 2 && ingests.Add(1) == 1 {
			return nil
		}
		return add()
	}))
}

// All replicas have the same applied index, and only one has the rows of the next entry.
func TestLoadRaisesNoAlarmDuringAnIngest(t *testing.T) {
	withLoadWorld(t, 3, func(t *testing.T, w *loadWorld) {
		req, key := w.oneTable()
		loaded := make(chan error, 1)
		go func() { loaded <- errorOf(w.admin.Load(t.Context(), req)) }()
		time.Sleep(time.Second)
		if v := sure(w.admin.VerifyRange(t.Context(), key))(t); v.Result != vipkvpb.VerificationResult_VERIFICATION_RESULT_EQUAL {
			t.Error(v)
		}
		must(t, <-loaded)
		w.checkTables()
	}, aroundIngests(func(n int, add func() error) error {
		if n == 3 {
			defer time.Sleep(2 * time.Second)
		} else {
			time.Sleep(2 * time.Second)
		}
		return add()
	}))
}

func TestLoadedTableSurvivesARecovery(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: two clusters")
	}
	var survivor atomic.Int64
	withLoadWorld(t, 3, func(t *testing.T, w *loadWorld) {
		req, _ := w.oneTable()
		survivor.Store(int64(w.ranges()[0].LeaderStore%3 + 1))
		sure(w.admin.Load(t.Context(), req))(t)
		time.Sleep(time.Second)
		if n := w.metric(tablesIngested); n != 2 {
			t.Fatalf("%v replicas have ingested the table", n)
		}
		w.PowerLoss(1, 2, 3)
		w.Cluster = sure(w.RecoverBeside(t.Context(), false, w.Dirs(int(survivor.Load()))))(t)
		defer func() { must(t, w.Close()) }()
		time.Sleep(10 * time.Second) // until the node has a certificate for its new address
		if written := sure(sure(w.Admin(t.Context()))(t).Load(t.Context(), req))(t); written != 0 {
			t.Error("the recovery has lost the row")
		}
	}, aroundIngests(func(n int, add func() error) error {
		if n == int(survivor.Load()) {
			time.Sleep(5 * time.Second)
		}
		return add()
	}))
}
