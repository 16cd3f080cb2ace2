package backup

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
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
	// historyMax is the longest that a cluster keeps versions, so no older run can be continued.
	historyMax = 8 * 24 * time.Hour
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
}

// NewJob returns a job.
func NewJob(cfg Config) *Job {
	cfg.Tenants = slices.Compact(slices.Sorted(slices.Values(cfg.Tenants)))
	sum := sha256.Sum256(fmt.Append(nil, cfg.Archive, cfg.Tenants))
	cfg.Name = cmp.Or(cfg.Name, fmt.Sprintf("backup-%x", sum[:4]))
	host, _ := os.Hostname() // only for people to read
	return &Job{cfg: cfg, owner: fmt.Sprintf("%d@%.64s/%.6s", os.Getpid(), host, rand.Text())}
}

// Name returns the job's name in the cluster.
func (j *Job) Name() string { return j.cfg.Name }

// Result is the outcome of a run.
type Result struct {
	To       proto.Timestamp
	Manifest *archive.Manifest // nil if nothing was stored
	Failed   []error           // one for each tenant that was left out
}

// Run makes one run. With full, it begins new chains. If only some tenants fail, it stores the others, and returns both
// a manifest and an error.
func (j *Job) Run(ctx context.Context, full bool) (Result, error) {
	begun, err := j.begin(ctx)
	if err != nil {
		return Result{}, err
	}
	r := &run{Job: j, cluster: begun.ClusterId, full: full, result: Result{To: proto.Timestamp(begun.To)}}
	r.rate.Set(uint64(j.cfg.BytesPerSecond))
	r.writer, r.holdAt = j.cfg.Archive.NewWriter(r.cluster, r.result.To), r.result.To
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
	reported := r.finish(context.WithoutCancel(ctx), err)
	return r.result, cmp.Or(err, reported)
}

func (j *Job) begin(ctx context.Context) (*vipkvpb.BeginBackupResponse, error) {
	req := &vipkvpb.BeginBackupRequest{Job: j.cfg.Name, Owner: j.owner, Tenants: j.cfg.Tenants,
		Destination: shorten(j.cfg.Archive.String()), HoldMs: j.cfg.Hold.Milliseconds()}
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
func shorten(text string) string { return strings.ToValidUTF8(text[:min(len(text), 1000)], "") }

// run is the state of one call of Job.Run.
type run struct {
	*Job
	cluster    string
	full       bool
	writer     *archive.Writer
	rate       byterate.Limiter
	committing bool // the manifest may have been stored

	mu     sync.Mutex
	parts  []*archive.Part
	result Result
	holdAt proto.Timestamp // the oldest timestamp from which a tenant continues
}

// store reads all tenants, and commits the run.
func (r *run) store(ctx context.Context) error {
	tenants, err := r.tenants(ctx)
	if err != nil {
		return err
	}
	var domains []uint64
	for _, t := range tenants {
		domains = append(domains, t.Domain)
	}
	oldest := proto.MakeTimestamp(max(r.result.To.Physical()-historyMax.Milliseconds(), 0), 0)
	tips, err := r.cfg.Archive.Tips(ctx, r.cluster, domains, oldest)
	if err != nil {
		return err
	}
	p := &r.Progress
	p.Tenants.Store(int64(len(tenants)))
	p.TenantsDone.Store(0)
	p.Rows.Store(0)
	p.Bytes.Store(0)
	g, reading := errgroup.WithContext(ctx)
	g.SetLimit(max(r.cfg.Parallel, 1))
	for _, t := range tenants {
		g.Go(func() error { return r.backUp(reading, t, tips[t.Domain]) })
	}
	if err := g.Wait(); err != nil || len(r.parts) == 0 {
		return err
	}
	slices.SortStableFunc(r.parts, func(a, b *archive.Part) int { return cmp.Compare(a.ID, b.ID) })
	m, committing, err := r.writer.Commit(ctx, r.parts)
	if r.committing = committing; err == nil {
		r.result.Manifest = m
	}
	return err
}

// tenants lists the job's tenants. One whose restore has ended after the run's timestamp is left to the next run.
func (r *run) tenants(ctx context.Context) (all []*vipkvpb.BackupTenant, err error) {
	for req := (&vipkvpb.ListBackupTenantsRequest{Names: r.cfg.Tenants}); ; {
		page, err := r.cfg.Admin.ListBackupTenants(ctx, req)
		if err != nil {
			return nil, err
		}
		all = append(all, page.Tenants...)
		if req.AfterId = page.NextAfterId; req.AfterId == 0 {
			return slices.DeleteFunc(all, func(t *vipkvpb.BackupTenant) bool { return t.HistoryFrom > uint64(r.result.To) }), nil
		}
	}
}

// backUp reads one tenant, and records its parts or its failure. It returns only errors that end the run (I4).
func (r *run) backUp(ctx context.Context, t *vipkvpb.BackupTenant, tip archive.Tip) error {
	parts, err := r.copyTenant(ctx, t, tip)
	if _, ends := errors.AsType[destinationError](err); ends || ctx.Err() != nil {
		return cmp.Or(err, ctx.Err())
	}
	r.Progress.TenantsDone.Add(1)
	r.mu.Lock()
	defer r.mu.Unlock()
	if err == nil {
		r.parts = append(r.parts, parts...)
		return nil
	}
	r.result.Failed = append(r.result.Failed, fmt.Errorf("tenant %q: %w", t.Name, err))
	if tip.Part != nil {
		r.holdAt = min(r.holdAt, tip.Part.To)
	}
	return nil
}

// finish reports the outcome to the cluster, and deletes the objects of a run that has failed.
func (r *run) finish(ctx context.Context, failure error) error {
	req := &vipkvpb.FinishBackupRequest{Job: r.cfg.Name, Owner: r.owner}
	if failure == nil {
		req.Restorable = uint64(r.result.To)
	} else {
		req.Error = shorten(failure.Error())
	}
	if failure == nil || r.result.Manifest != nil {
		req.HoldAt = uint64(r.holdAt)
	}
	err := r.cfg.Admin.FinishBackup(ctx, req)
	if !r.committing {
		ctx, cancel := context.WithTimeout(ctx, cleanUpTimeout)
		defer cancel()
		r.writer.Abort(ctx)
	}
	if err != nil {
		return fmt.Errorf("the run is stored, but the cluster was not told: %w", err)
	}
	return nil
}
