package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/vipkv/vipkv/kv/backup/archive"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/byterate"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

const (
	// historyMax is the longest that a cluster keeps versions, so no older run can be continued.
	historyMax = 8 * 24 * time.Hour
	// skewMax is how far a tenant's time of creation, which older releases took from a node's clock, may be ahead of the timestamps.
	skewMax = time.Hour
	// The limits of FinishBackupRequest.failed.
	failuresMax     = 1000
	failureBytesMax = 256
	// unfinishedMax is the limit of FinishBackupRequest.unfinished.
	unfinishedMax = 100
)

// run is the state of one call of Job.Run.
type run struct {
	*Job
	cluster    string
	mode       mode
	last       proto.Timestamp // the job's newest stored run, as the cluster knows it; 0: none
	writer     *archive.Writer
	rate       byterate.Limiter
	committing bool // the manifest may have been stored

	clusterRecords bool  // the cluster gives them
	recordsErr     error // why the run lacks some of them

	resumption bool         // the cluster holds the versions of unfinished full backups
	inlineLeft atomic.Int64 // of Config.InlineBytes
	// sizes holds one map, which sizeOf takes in turns: the tenants' stored bytes by id, or nil before they are read.
	sizes chan map[uint32]uint64

	mu         sync.Mutex
	unfinished []*full
	parts      []*archive.Part
	omitted    []archive.Omission
	failures   []*vipkvpb.BackupFailure
	result     Result
}

// store reads all tenants, and commits the run.
func (r *run) store(ctx context.Context) error {
	if r.last != 0 && !r.cfg.NewDestination {
		if found, err := r.cfg.Archive.HasRun(ctx, r.last); err != nil {
			return err
		} else if !found {
			return &LastRunMissingError{Destination: r.cfg.Archive.Place(), Run: r.last}
		}
	}
	if r.last == 0 || r.cfg.NewDestination {
		if newest, err := r.cfg.Archive.NewestCluster(ctx); err != nil {
			return err
		} else if newest != r.cluster {
			r.result.OtherCluster = newest
		}
	}
	tenants, failed, err := r.tenants(ctx, false)
	if err != nil {
		return err
	}
	for _, f := range failed {
		r.fail(f, errors.New(f.Error))
	}
	r.sizes = make(chan map[uint32]uint64, 1)
	r.sizes <- nil
	sharedWithPeer := slices.ContainsFunc(tenants, func(t *vipkvpb.BackupTenant) bool { return t.PeerClusterId == r.result.OtherCluster })
	tenants = r.omitElsewhere(tenants)
	tips, err := r.tips(ctx, tenants)
	if err != nil {
		return err
	}
	if sharedWithPeer {
		r.result.OtherCluster = ""
	}
	if err := r.checkInherited(tenants, tips); err != nil {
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
	if err := r.storeClusterRecords(ctx); err != nil {
		return err
	}
	m, committing, err := r.writer.Commit(ctx, r.parts, r.cfg.Tenants, r.omitted)
	if r.committing = committing; err != nil {
		return err
	}
	r.result.Manifest = m
	slices.SortFunc(r.result.Gaps, func(a, b Gap) int { return cmp.Compare(a.Tenant, b.Tenant) })
	return r.failSuperseded(ctx, tips)
}

// checkInherited returns an *InheritedError if another cluster has made the newest backup of a tenant, and the job has
// stored nothing here since (I5).
func (r *run) checkInherited(tenants []*vipkvpb.BackupTenant, tips map[uint64]archive.Tip) error {
	var newest *archive.Run
	for _, t := range tenants {
		if p := tips[t.Domain].Newest; p != nil && p.Run.Cluster != r.cluster && !ofFormerPrimary(p, t) && (newest == nil || p.To > newest.To) {
			newest = p.Run
		}
	}
	if newest == nil || r.cfg.TakeOver || newest.To < r.last && !r.cfg.NewDestination {
		return nil
	}
	return &InheritedError{Destination: r.cfg.Archive.Place(), Cluster: newest.Cluster, Run: newest.To}
}

// failSuperseded fails the tenants whose only part continues a chain that was pruned during the run.
func (r *run) failSuperseded(ctx context.Context, tips map[uint64]archive.Tip) error {
	superseded, err := r.cfg.Archive.Superseded(ctx, tips)
	for _, p := range r.parts {
		if p.From == 0 {
			delete(superseded, p.Domain)
		}
	}
	for _, p := range r.parts {
		if superseded[p.Domain] {
			r.fail(&vipkvpb.BackupFailure{Id: p.ID, Name: p.Name},
				errors.New("another job has begun a newer chain, and the chain of this backup was pruned meanwhile; back up again"))
		}
	}
	return err
}

// tenants lists the job's tenants. A name that cannot be backed up, as after a deletion, fails alone (I4).
func (r *run) tenants(ctx context.Context, withSizes bool) (all []*vipkvpb.BackupTenant, failed []*vipkvpb.BackupFailure, err error) {
	for req := (&vipkvpb.ListBackupTenantsRequest{Names: r.cfg.Tenants, Partial: true, WithMoved: true, WithSizes: withSizes}); ; {
		page, err := r.cfg.Admin.ListBackupTenants(ctx, req)
		if err != nil {
			return nil, nil, err
		}
		all, failed = append(all, page.Tenants...), append(failed, page.Failed...)
		if req.AfterId = page.NextAfterId; req.AfterId == 0 {
			return all, failed, nil
		}
	}
}

// sizeOf returns a tenant's stored bytes, or 0 if they are unknown. The first call reads those of all tenants.
func (r *run) sizeOf(ctx context.Context, id uint32) uint64 {
	sizes := <-r.sizes
	if sizes == nil {
		sizes = map[uint32]uint64{}
		tenants, _, _ := r.tenants(ctx, true) // without them, a run finds out by reading, and shows no time left
		for _, t := range tenants {
			sizes[t.Id] = t.StoredBytes
		}
	}
	r.sizes <- sizes
	return sizes[id]
}

// horizon returns how far back the run looks for the ends of chains. That includes the job's last run, even if it is too old
// to be continued, so that the gap is reported.
func (r *run) horizon() proto.Timestamp {
	return min(proto.MakeTimestamp(max(r.result.To.Physical()-historyMax.Milliseconds(), 0), 0), cmp.Or(r.last, r.result.To))
}

// tips finds the ends of the tenants' chains.
func (r *run) tips(ctx context.Context, tenants []*vipkvpb.BackupTenant) (map[uint64]archive.Tip, error) {
	oldestMs := r.horizon().Physical()
	if r.result.OtherCluster != "" { // its backups of these tenants count for checkInherited, however old they are
		oldestMs = 0
	}
	oldest := make(map[uint64]proto.Timestamp, len(tenants))
	for _, t := range tenants {
		oldest[t.Domain] = proto.MakeTimestamp(max(oldestMs, t.CreatedMs-skewMax.Milliseconds(), 0), 0)
	}
	tips, err := r.cfg.Archive.Tips(ctx, r.cluster, oldest, branchesOf(tenants))
	if err != nil {
		return nil, err
	}
	superseded, err := r.cfg.Archive.Superseded(ctx, tips)
	for domain := range superseded {
		tips[domain] = archive.Tip{Newest: tips[domain].Newest}
	}
	return tips, err
}

// backUp reads one tenant, and records its parts or its failure. It returns only errors that end the run (I4). A tenant
// whose restore or replacement has ended after the run's timestamp is left to the next run.
func (r *run) backUp(ctx context.Context, t *vipkvpb.BackupTenant, tip archive.Tip) (err error) {
	c := &tenantCopy{run: r, tenant: t, tip: tip}
	if max(t.HistoryFrom, t.PrimarySince) <= uint64(r.result.To) {
		err = c.copy(ctx)
	}
	if _, ends := errors.AsType[destinationError](err); ends || ctx.Err() != nil {
		return cmp.Or(err, ctx.Err())
	}
	r.Progress.TenantsDone.Add(1)
	if c.pending != nil {
		c.pending.state.ExpectedBytes = r.sizeOf(ctx, t.Id)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if c.pending != nil {
		r.unfinished = append(r.unfinished, c.pending)
	}
	if err != nil || len(c.parts) == 0 {
		r.omit(t, tip, err)
		return nil
	}
	r.parts = append(r.parts, c.parts...)
	if newest := tip.Newest; newest != nil && (newest.Run.Cluster == r.cluster || ofFormerPrimary(newest, t)) && c.parts[0].From == 0 {
		r.result.Gaps = append(r.result.Gaps, Gap{Tenant: t.Name, After: cmp.Or(newest.Awaits, newest.To)})
	}
	if c.keys.Damage != nil {
		r.result.Damage = append(r.result.Damage, fmt.Errorf("tenant %q: %w", t.Name, c.keys.Damage))
	}
	return nil
}

// omit records a tenant that has no part in the run. failure may be nil.
func (r *run) omit(t *vipkvpb.BackupTenant, tip archive.Tip, failure error) {
	o := archive.Omission{Domain: t.Domain, Name: t.Name}
	if tip.Newest != nil {
		o.Newest = tip.Newest.To
	}
	if r.omitted = append(r.omitted, o); failure == nil {
		return
	}
	f := &vipkvpb.BackupFailure{Id: t.Id, Name: t.Name}
	if tip.Part != nil {
		f.HoldAt = uint64(tip.Part.To)
	}
	r.fail(f, failure)
}

func (r *run) fail(f *vipkvpb.BackupFailure, err error) {
	f.Error = shorten(err.Error(), failureBytesMax)
	r.failures, r.result.Failed = append(r.failures, f), append(r.result.Failed, fmt.Errorf("tenant %q: %w", f.Name, err))
}

// finish reports the outcome to the cluster, and deletes the objects of a run that has failed.
func (r *run) finish(ctx context.Context, failure error) error {
	req := &vipkvpb.FinishBackupRequest{Job: r.cfg.Name, Owner: r.owner}
	if failure == nil {
		req.Restorable, req.Empty = uint64(r.result.To), r.result.Manifest == nil
	} else {
		req.Error = shorten(failure.Error(), textBytesMax)
	}
	unfinished := r.result.Unfinished
	req.Unfinished, req.UnfinishedCount = unfinished[:min(len(unfinished), unfinishedMax)], uint32(len(unfinished))
	if slices.ContainsFunc(unfinished, (*vipkvpb.UnfinishedBackup).GetAwaited) {
		req.Restorable = 0
	}
	if r.result.Manifest != nil {
		req.Stored = uint64(r.result.To)
		tenants := map[uint64]bool{}
		for _, p := range r.parts {
			tenants[p.Domain], req.Rows, req.Bytes = true, req.Rows+p.Rows, req.Bytes+uint64(p.Bytes())
		}
		req.Tenants = uint32(len(tenants))
		req.Failed, req.MoreFailed = r.failures[:min(len(r.failures), failuresMax)], len(r.failures) > failuresMax
	}
	if failure == nil || r.result.Manifest != nil {
		req.HoldAt = uint64(r.result.To)
		for _, f := range r.failures {
			req.HoldAt = min(req.HoldAt, cmp.Or(f.HoldAt, req.HoldAt))
		}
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
