package backup

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/kv/backup/archive"
	"github.com/vipkv/vipkv/proto"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/proto/wait"
)

// full is a detached full part that the job has to finish.
type full struct {
	part *archive.Part

	mu       sync.Mutex
	state    *vipkvpb.UnfinishedBackup // without what follows from progress
	progress archive.FullProgress
	finished bool
}

// Finished is a detached full backup that is complete.
type Finished struct {
	archive.FullID
	archive.FullProgress
	Tenant string
}

func (f *full) update(change func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	change()
}

func (f *full) isFinished() (finished bool) {
	f.update(func() { finished = f.finished })
	return finished
}

// status returns the backup's progress. The tenant's stored bytes are only roughly those of its rows, so it may outlast the estimate.
func (f *full) status() *vipkvpb.UnfinishedBackup {
	f.mu.Lock()
	defer f.mu.Unlock()
	u := gproto.CloneOf(f.state)
	if u.ReadBytes = f.progress.RowBytes; 0 < u.ReadBytes && u.ReadBytes < u.ExpectedBytes {
		u.LeftMs = int64(float64(f.progress.TookMs) * float64(u.ExpectedBytes-u.ReadBytes) / float64(u.ReadBytes))
	}
	return u
}

// finishFull continues a full backup to its end. It abandons one that can never end, so that the next run begins another.
func (j *Job) finishFull(ctx context.Context, f *full) (Finished, error) {
	id, name := f.part.FullID(), f.status().Name
	err := j.copyLeased(ctx, f)
	if _, lost := errors.AsType[hopelessError](err); lost || archive.Unusable(err) {
		err = errors.Join(fmt.Errorf("it cannot be continued, and the next run begins another: %w", err), j.cfg.Archive.Abandon(ctx, id))
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.state.Running, f.finished = false, err == nil; err != nil {
		f.state.Error = shorten(err.Error(), failureBytesMax)
		err = fmt.Errorf("the full backup of tenant %q: %w", name, err)
	}
	return Finished{id, f.progress, name}, err
}

// refreshSize asks a few times for the tenant's size, until ctx ends. That size arrives with the stores' reports, so the one from the
// backup's start may lack the latest writes, or be unknown. Once it has settled, further growth lies after the backup's timestamp.
func (j *Job) refreshSize(ctx context.Context, f *full) {
	const firstPause, lastPause, settled = 2 * time.Second, 5 * time.Minute, 16 * time.Second
	for pause := firstPause; (wait.Real{}).Sleep(ctx, pause) == nil; pause = min(2*pause, lastPause) {
		t, _ := j.cfg.Admin.GetTenant(ctx, f.status().Name) // an estimate needs no error
		if t.GetId() == f.part.ID {
			f.update(func() { f.state.ExpectedBytes = max(f.state.ExpectedBytes, t.GetStoredBytes()) })
		}
		if pause >= settled && f.status().ExpectedBytes > 0 {
			return
		}
	}
}

// hopelessError means that the cluster no longer has the versions of a full backup, or the key of its cursor.
type hopelessError struct{ error }

func (e hopelessError) Unwrap() error { return e.error }

// copyLeased copies and commits the part under a temporary hold, which keeps other processes from doing the same work (I8).
func (j *Job) copyLeased(ctx context.Context, f *full) error {
	lease := &vipkvpb.BeginBackupRequest{Job: "full-" + f.part.FullID().String(), Owner: j.owner, Tenants: []string{f.status().Name},
		Temporary: true, At: uint64(f.part.To)}
	if _, err := j.begin(ctx, lease, nil); err != nil {
		return err
	}
	g, working := errgroup.WithContext(ctx)
	holding, stop := context.WithCancel(working)
	var lost error
	g.Go(func() error {
		lost = keepHold(holding, j.cfg.Admin, func() *vipkvpb.RenewBackupRequest {
			return &vipkvpb.RenewBackupRequest{Job: lease.Job, Owner: j.owner, Progress: f.status()}
		})
		return lost
	})
	g.Go(func() error {
		j.refreshSize(holding, f)
		return nil
	})
	g.Go(func() error {
		defer stop()
		w, err := j.copyFull(working, f)
		if err != nil {
			return err
		}
		lease.At = 0 // so the answer has a fresh timestamp
		now, err := j.cfg.Admin.BeginBackup(working, lease)
		if err != nil {
			return err
		}
		return w.Commit(working, proto.Timestamp(now.To))
	})
	err := g.Wait()
	if lost == nil {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanUpTimeout)
		defer cancel()
		_ = j.cfg.Admin.ReleaseBackup(ctx, &vipkvpb.ReleaseBackupRequest{Job: lease.Job}) // it also ends by itself
	}
	return err
}
