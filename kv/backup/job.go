package backup

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/kv/backup/archive"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/byterate"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/proto/wait"
)

const (
	// takeOverWait is how long a run waits for another process of its job. A killed one loses the job within 15 s.
	takeOverWait = 20 * time.Second
	// cleanUpTimeout bounds each step with which a run ends after a failure.
	cleanUpTimeout = 10 * time.Second
	// textBytesMax bounds the texts in the job's record.
	textBytesMax = 1000
)

// Config describes a job.
type Config struct {
	Admin   *client.Admin
	Archive *archive.Archive
	Name    string   // empty: derived from the destination and the tenants
	Tenants []string // empty: all
	// Region is where the destination lies. A tenant whose placement requires another region fails.
	Region string
	// FullAfter is the number of incremental runs after which a tenant gets a full one.
	FullAfter int
	// A tenant also gets a full run when its chain has reached FullAfterAge, or when the chain's incremental parts have
	// reached FullAfterBytes. 0: no limit.
	FullAfterAge   time.Duration
	FullAfterBytes int64
	// FullBySize also ends a chain when its incremental parts cost a restore half as much as its full one.
	FullBySize bool
	// InlineBytes is how much of its full backups a run reads itself, apart from those of small tenants. It leaves the others to
	// Serve or FinishFulls. 0: all. See InlineBytesAt.
	InlineBytes int64
	// NewDestination lets the first run that stores something go ahead although the archive lacks the job's last run.
	NewDestination bool
	// TakeOver lets the first run that stores something go ahead despite an InheritedError.
	TakeOver bool
	// Hold is how long the cluster keeps the versions for the next run.
	Hold time.Duration
	// BytesPerSecond limits the rows that are read, before compression. 0: no limit.
	BytesPerSecond int64
	// RatePerNode lets the detached full parts read BytesPerSecond from each node, and not from all together.
	RatePerNode bool
	// Parallel is the number of tenants that are read at a time; at least 1.
	Parallel int
	// OnWait, if not nil, is called once when a run waits for another process.
	OnWait func(reason error)
}

// Progress counts the work of the current run.
type Progress struct{ Tenants, TenantsDone, Rows, Bytes atomic.Int64 }

// Job makes runs to one destination, one at a time.
type Job struct {
	Progress Progress
	cfg      Config
	owner    string
	former   string // the name that the job had while names did not depend on the S3 server; empty: the same

	fulls    atomic.Pointer[[]*full] // those that the last run has left unfinished, the oldest first
	fullRate byterate.Limiter        // for these; the runs use it up without waiting for it

	nodeRates sync.Map            // with Config.RatePerNode: a *byterate.Limiter for each leader's address
	nodeReads *wait.Turns[string] // the full parts' calls in flight, by address; "": to the client's endpoints
	spanSlots chan struct{}       // has an element for each of sharedSpans that is in use
}

// NewJob returns a job.
func NewJob(cfg Config) *Job {
	cfg.Tenants = slices.Compact(slices.Sorted(slices.Values(cfg.Tenants)))
	nameFor := func(destination string) string {
		sum := sha256.Sum256(fmt.Appendf(nil, "%s %v", destination, cfg.Tenants))
		return cmp.Or(cfg.Name, fmt.Sprintf("backup-%x", sum[:4]))
	}
	name, former := nameFor(cfg.Archive.Place()), nameFor(cfg.Archive.String())
	if cfg.Name = name; former == name {
		former = ""
	}
	host, _ := os.Hostname() // only for people to read
	j := &Job{cfg: cfg, former: former, owner: fmt.Sprintf("%d@%.64s/%.6s", os.Getpid(), host, rand.Text())}
	j.nodeReads, j.spanSlots = wait.NewTurns[string](nodeReadsMax, wait.Real{}), make(chan struct{}, sharedSpans)
	j.fulls.Store(new([]*full))
	j.fullRate.Set(uint64(cfg.BytesPerSecond))
	return j
}

// Name returns the job's name in the cluster.
func (j *Job) Name() string { return j.cfg.Name }

// Result is the outcome of a run.
type Result struct {
	To       proto.Timestamp
	Manifest *archive.Manifest // nil if nothing was stored
	Failed   []error           // one for each tenant that was left out
	Gaps     []Gap             // ordered by tenant
	// Damage has the unreadable keys for which a tenant has begun a new chain.
	Damage []error
	// IndexErr says why the archive's index was not updated. The run counts all the same, and the next one tries again.
	IndexErr error
	// OtherCluster is set by a job's first run, if the newest run before it is from the cluster with this id.
	OtherCluster string
	// Unfinished has the full backups that go on after the run, the oldest first.
	Unfinished []*vipkvpb.UnfinishedBackup
	Finished   []Finished // set by Serve
	Took       time.Duration
}

// Gap is a tenant whose chain could not be continued. The moments between After and the run cannot be restored.
type Gap struct {
	Tenant string
	After  proto.Timestamp
}

// LastRunMissingError means that the archive lacks the job's last run, as when a share is not mounted.
type LastRunMissingError struct {
	Destination string
	Run         proto.Timestamp
}

func (e *LastRunMissingError) Error() string {
	return fmt.Sprintf("%s lacks this job's last backup, of %s", e.Destination, archive.Clock(e.Run))
}

// InheritedError means that the newest backup of one of the job's tenants is by another cluster. One of the two is a
// recovery or a copy of the other, and only the operator knows whose data a restore should find.
type InheritedError struct {
	Destination string
	Cluster     string // the other one
	Run         proto.Timestamp
}

func (e *InheritedError) Error() string {
	return fmt.Sprintf("the job waits for --take-over or another destination: the last backup of its tenants in %s, of %s, "+
		"is by the cluster %s, of which this one is a recovery or a copy, or the reverse", e.Destination, archive.Clock(e.Run), e.Cluster)
}

// mode says which tenants of a run begin a new chain, besides those that must.
type mode int

const (
	byLimits mode = iota
	beginChains
	keepChains
)

func modeOf(full bool) mode {
	if full {
		return beginChains
	}
	return byLimits
}

// Run makes one run. With full, it begins new chains. If only some tenants fail, it stores the others, and returns both
// a manifest and an error.
func (j *Job) Run(ctx context.Context, full bool) (Result, error) {
	return j.run(ctx, modeOf(full))
}

func (j *Job) run(ctx context.Context, mode mode) (Result, error) {
	began := time.Now()
	begun, err := j.begin(ctx, &vipkvpb.BeginBackupRequest{Job: j.cfg.Name, Owner: j.owner, Tenants: j.cfg.Tenants, Partial: true,
		FormerJob: j.former, Destination: shorten(j.cfg.Archive.Place(), textBytesMax), HoldMs: j.cfg.Hold.Milliseconds()}, j.cfg.OnWait)
	if err != nil {
		return Result{}, err
	}
	r := &run{Job: j, cluster: begun.ClusterId, mode: mode, last: proto.Timestamp(begun.LastRun),
		result: Result{To: proto.Timestamp(begun.To)}}
	r.clusterRecords, r.resumption = begun.ClusterRecords, begun.Resumption
	r.inlineLeft.Store(j.cfg.InlineBytes)
	r.rate.Set(uint64(j.cfg.BytesPerSecond))
	r.writer = j.cfg.Archive.NewWriter(r.cluster, r.result.To)
	g, working := errgroup.WithContext(ctx)
	holding, stop := context.WithCancel(working)
	g.Go(func() error { return KeepHold(holding, j.cfg.Admin, j.cfg.Name, j.owner) })
	g.Go(func() error {
		defer stop()
		return r.store(working)
	})
	if err = g.Wait(); err == nil && len(r.result.Failed) > 0 {
		err = fmt.Errorf("tenants that were not backed up: %d; %w", len(r.result.Failed), r.result.Failed[0])
	}
	err = cmp.Or(err, r.recordsErr)
	if r.result.Manifest != nil {
		j.cfg.NewDestination, j.cfg.TakeOver = false, false
	}
	if r.result.Manifest != nil || err == nil {
		r.adoptFulls()
	}
	reported := r.finish(context.WithoutCancel(ctx), err)
	if r.result.Manifest != nil {
		if err := j.cfg.Archive.UpdateIndex(ctx, r.horizon()); ctx.Err() == nil {
			r.result.IndexErr = err
		}
	}
	r.result.Took = time.Since(began)
	return r.result, cmp.Or(err, reported)
}

// begin calls BeginBackup, and waits a while if another process has the hold. onWait may be nil.
func (j *Job) begin(ctx context.Context, req *vipkvpb.BeginBackupRequest, onWait func(error)) (*vipkvpb.BeginBackupResponse, error) {
	for began, first := time.Now(), true; ; first = false {
		resp, err := j.cfg.Admin.BeginBackup(ctx, req)
		if status.Code(err) != codes.AlreadyExists || time.Since(began) > takeOverWait {
			return resp, err
		}
		if first && onWait != nil {
			onWait(err)
		}
		if err := (wait.Real{}).Sleep(ctx, time.Second); err != nil {
			return nil, err
		}
	}
}

// shorten fits a text into a field of the job's record.
func shorten(text string, bytesMax int) string {
	return strings.ToValidUTF8(text[:min(len(text), bytesMax)], "")
}
