//go:build !race

package bubble_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/vipkv/vipkv/chaos/bubble"
	"github.com/vipkv/vipkv/chaos/bubble/bubbletest"
	"github.com/vipkv/vipkv/kv/backup"
	"github.com/vipkv/vipkv/kv/backup/archive"
	"github.com/vipkv/vipkv/kv/backup/store"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/node"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

const (
	smallStore, storeGrowth = 50, 10 // streams
	storedRecords           = 20
	// With jobHistory, garbage collection and the census make a round each second.
	jobHistory = 15 * time.Second
	jobPeriod  = 3 * time.Second // of retention, and of a count
)

// sizedStore is one node. The tenant acme has size streams, and the tenant "small" has one. Each has its own range.
type sizedStore struct {
	*world
	size        int
	acme, small *client.Client
	site        *site
	starts      map[string][]byte // of the tenants' ranges
	// The node's configuration at its next start.
	behind, history, retentionEvery time.Duration
	counts                          []jobCount
}

type jobCount struct {
	countedCall
	work   map[string]float64
	rounds float64 // how often the job runs in one count
}

func newSizedStore(t *testing.T, size int) *sizedStore {
	s := &sizedStore{size: size, starts: map[string][]byte{}, behind: time.Hour, history: jobHistory}
	o := options(t)
	o.Workers = 1
	o.UntrackedDisks, o.Amend = true, func(_ int, cfg *node.Config) {
		behind := s.behind
		cfg.WallMs = func() int64 { return time.Now().Add(-behind).UnixMilli() }
		cfg.History, cfg.RetentionEvery = s.history, s.retentionEvery
		must(t, cfg.Set("merge", "off"))
	}
	s.world = &world{t: t, Cluster: sure(bubble.New(t.Context(), 1, o))(t)}
	s.site = asSite(t, s.Cluster)
	s.acme, s.small = s.addTenant("acme"), s.addTenant("small")
	s.addStreams(s.acme, 0, size)
	s.addStreams(s.small, 0, 1)
	s.behind = 0 // the request ids expire
	s.restart(jobHistory, 0)
	time.Sleep(2 * jobHistory)
	return s
}

func (s *sizedStore) addTenant(name string) *client.Client {
	ctx := s.t.Context()
	cl := sure(s.Tenant(ctx, name))(s.t)
	start, end := keys.TenantSpan(proto.TenantID(sure(s.site.admin.GetTenant(ctx, name))(s.t).Id))
	s.starts[name] = start
	sure(s.site.admin.SplitRange(ctx, start))(s.t)
	sure(s.site.admin.SplitRange(ctx, end))(s.t)
	return cl
}

func (s *sizedStore) addStreams(cl *client.Client, first, count int) {
	appends := make([]client.Append, count)
	for i := range appends {
		appends[i] = client.Append{Stream: room(first + i), Records: make([]client.Record, storedRecords)}
	}
	sure(cl.BatchAppend(s.t.Context(), appends, client.BatchAppendOptions{}))(s.t)
}

// restart also flushes the memtable, in which no job can skip old rows. With a long history, there are no rounds to count.
func (s *sizedStore) restart(history, retentionEvery time.Duration) {
	s.history, s.retentionEvery = history, retentionEvery
	must(s.t, s.Stop(1))
	must(s.t, s.Start(1))
	must(s.t, s.WaitHealthy(s.t.Context(), 1))
}

// count adds the work of w to the results. linear is true if the job must read all of acme's data.
func (s *sizedStore) count(w *world, name string, linear bool, do func(run int) error) {
	call := countedCall{name, linear, do}
	s.counts = append(s.counts, jobCount{call, w.countWork(call), 1})
}

// countRounds is count for a job that runs each second of a jobPeriod.
func (s *sizedStore) countRounds(name string, do func(run int) error) {
	call := countedCall{name, false, do}
	s.counts = append(s.counts, jobCount{call, s.countWork(call), jobPeriod.Seconds()})
}

func (s *sizedStore) idle(int) error { time.Sleep(jobPeriod); return nil }

// trickle overwrites a key and appends a record each second.
func (s *sizedStore) trickle(int) error {
	for range jobPeriod / time.Second {
		write(s.t, s.acme, "new")
		sure(s.acme.Append(s.t.Context(), "busy", make([]client.Record, 1), client.AppendOptions{}))(s.t)
		time.Sleep(time.Second)
	}
	return nil
}

// ageTrickle writes until the first of its writes have become garbage.
func (s *sizedStore) ageTrickle() {
	for range jobHistory/jobPeriod + 1 {
		must(s.t, s.trickle(0))
	}
}

// moves fails unless a figure changes during do. It proves that the job has run.
func moves(figure func() float64, do func(int) error) func(int) error {
	return func(run int) error {
		before := figure()
		if err := do(run); err != nil || figure() != before {
			return err
		}
		return fmt.Errorf("the job has done nothing in run %d", run)
	}
}

func (s *sizedStore) acmeBytes() float64 {
	return float64(sure(s.Ranges(s.t.Context()))(s.t).StartingAt([][]byte{s.starts["acme"]})[0].Bytes)
}

func (s *sizedStore) countCollection() {
	ctx := s.t.Context()
	s.count(s.world, "walks: idle", false, s.idle)
	s.restart(jobHistory, 0)
	s.count(s.world, "walks: idle after a restart", false, s.idle)
	s.count(s.world, "purges: one stream", false, func(run int) error {
		before := s.acmeBytes()
		_, err := s.acme.Truncate(ctx, room(run), storedRecords)
		if time.Sleep(jobHistory + jobPeriod); err == nil && s.acmeBytes() >= before {
			return fmt.Errorf("%s was not purged", room(run))
		}
		return err
	})
	s.ageTrickle()
	removed := func() float64 { return sure(s.Metric(ctx, 1, "vipkv_gc_removed_bytes_total"))(s.t) }
	s.countRounds("walks: a few writes", moves(removed, s.trickle))
}

func (s *sizedStore) countRetention() {
	ctx := s.t.Context()
	s.restart(time.Hour, jobPeriod)
	s.count(s.world, "retention: none set", false, s.idle)
	must(s.t, s.site.admin.SetTenantRetention(ctx, "acme", 24*time.Hour))
	time.Sleep(jobPeriod)
	s.count(s.world, "retention: none due", false, s.trickle)
	s.count(s.world, "retention: one stream due", false, func(run int) error {
		name := room(growthRuns + run)
		must(s.t, s.acme.Retain(ctx, name, time.Minute))
		if time.Sleep(2 * jobPeriod); sure(s.acme.Head(ctx, name))(s.t).FloorSeq <= storedRecords {
			return fmt.Errorf("%s was not truncated", name)
		}
		return nil
	})
	must(s.t, s.site.admin.SetTenantRetention(ctx, "acme", 0))
}

func (s *sizedStore) countBackups() {
	ctx := s.t.Context()
	s.restart(time.Hour, 0)
	objects := sure(store.Open(ctx, "dir:"+s.t.TempDir(), store.Options{}))(s.t)
	job := backup.NewJob(backup.Config{Admin: s.site.admin, Archive: archive.New(objects), FullAfter: 100, Hold: time.Hour})
	s.count(s.world, "backup: full", true, func(int) error { return failure(job.Run(ctx, true)) })
	s.count(s.world, "backup: incremental", false, func(run int) error {
		must(s.t, s.trickle(run))
		return failure(job.Run(ctx, false))
	})

	s.addStreams(s.acme, s.size, s.size) // the job's hold keeps these from being collected
	s.restart(jobHistory, 0)
	s.ageTrickle()
	held := func() float64 { return sure(s.Metrics(ctx))(s.t)[`vipkv_hold_bytes{holder="backup"}`] }
	s.countRounds("census: a backup's hold", moves(held, s.trickle))
	must(s.t, s.site.admin.ReleaseBackup(ctx, &vipkvpb.ReleaseBackupRequest{Job: job.Name()}))
}

func (s *sizedStore) countTenantJobs() {
	ctx, admin := s.t.Context(), s.site.admin
	s.restart(time.Hour, 0)
	for _, name := range []string{"acme", "small"} {
		s.count(s.world, "consistency check: "+name, name == "acme", func(int) error { return failure(admin.VerifyRange(ctx, s.starts[name])) })
	}
	s.count(s.world, "key rotation: small", false, func(int) error {
		info, err := admin.RotateTenantKeys(ctx, "small", "")
		for ; err == nil && info.Rotation != nil; info, err = admin.TenantKeys(ctx, "small") {
			time.Sleep(time.Second)
		}
		return err
	})
}

func (s *sizedStore) countStandby() {
	t := s.t
	_, west, neighbor := pairWithNeighbor(t, s.Cluster, s.site.admin)
	standby := &world{t: t, Cluster: neighbor}
	must(t, addStandby(t, s.site.admin, &vipkvpb.TenantChoice{Name: "acme"}))
	bubbletest.AwaitPaired(t, west, "acme", "standby following;")
	s.count(s.world, "standby: the primary", false, s.trickle)
	s.count(standby, "standby: the copy", false, s.trickle)
	bubbletest.AwaitPaired(t, west, "acme", "standby following;")
	must(t, standby.Stop(1))
}

// At ten times the data, a background job may cost more only if it must read that data. A job's count is the least of a few
// periods, so it leaves out what a leader does once, or ever more rarely.
func TestCostsOfBackgroundJobs(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: it runs each job on two stores")
	}
	inBubble(t, func(t *testing.T) {
		countAll := func(size int) []jobCount {
			s := newSizedStore(t, size)
			s.countCollection()
			s.countRetention()
			s.countBackups()
			s.countTenantJobs()
			s.countStandby()
			must(t, s.Stop(1))
			return s.counts
		}
		const slack = smallStore * (storeGrowth - 1) / 2 // a job that reads one row of each stream in a round exceeds it
		small := countAll(smallStore)
		for i, job := range countAll(smallStore * storeGrowth) {
			line := ""
			for _, name := range growthFigures() {
				few, many := small[i].work[name], job.work[name]
				allowed := 1.1*few + slack*job.rounds
				if job.linear {
					allowed = 1.5*storeGrowth*few + slack
				}
				if line += fmt.Sprintf(" %5.0f to %-5.0f", few, many); many > allowed {
					t.Errorf("%s: %s grows from %.0f to %.0f", job.name, name, few, many)
				}
			}
			t.Logf("%-28s rows written, rows read, seeks, cache hits:%s", job.name, line)
		}
	})
}
