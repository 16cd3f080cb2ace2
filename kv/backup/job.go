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
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/kv/backup/archive"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto"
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
	// NewDestination lets the first run that stores something go ahead although the archive lacks the job's last run.
	NewDestination bool
	// TakeOver lets the first run that stores something go ahead despite an InheritedError.
	TakeOver bool
	// Hold is how long the cluster keeps the versions for the next run.
	Hold time.Duration
	// BytesPerSecond limits the rows that are read, before compression. 0: no limit.
	BytesPerSecond int64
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
	return &Job{cfg: cfg, former: former, owner: fmt.Sprintf("%d@%.64s/%.6s", os.Getpid(), host, rand.Text())}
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
	// OtherCluster is set by a job's first run, if the newest run before it is from the cluster with this id.
	OtherCluster string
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

// Run makes one run. With full, it begins new chains. If only some tenants fail, it stores the others, and returns both
// a manifest and an error.
func (j *Job) Run(ctx context.Context, full bool) (Result, error) {
	begun, err := j.begin(ctx)
	if err != nil {
		return Result{}, err
	}
	r := &run{Job: j, cluster: begun.ClusterId, full: full, last: proto.Timestamp(begun.LastRun),
		result: Result{To: proto.Timestamp(begun.To)}}
	r.clusterRecords = begun.ClusterRecords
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
	reported := r.finish(context.WithoutCancel(ctx), err)
	return r.result, cmp.Or(err, reported)
}

func (j *Job) begin(ctx context.Context) (*vipkvpb.BeginBackupResponse, error) {
	req := &vipkvpb.BeginBackupRequest{Job: j.cfg.Name, Owner: j.owner, Tenants: j.cfg.Tenants, Partial: true,
		FormerJob: j.former, Destination: shorten(j.cfg.Archive.Place(), textBytesMax), HoldMs: j.cfg.Hold.Milliseconds()}
	for began, first := time.Now(), true; ; first = false {
		resp, err := j.cfg.Admin.BeginBackup(ctx, req)
		if status.Code(err) != codes.AlreadyExists || time.Since(began) > takeOverWait {
			return resp, err
		}
		if first && j.cfg.OnWait != nil {
			j.cfg.OnWait(err)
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
