package source

import (
	"context"
	"fmt"
	"slices"

	"github.com/vipkv/vipkv/kv/tenant"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/event"
	"github.com/vipkv/vipkv/proto/input"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// namesListed bounds the tenants that ListBackups names in each of its lists.
const namesListed = 20

// ListBackups implements vipkvpb.BackupServer.
func (s *Service) ListBackups(ctx context.Context, _ *vipkvpb.ListBackupsRequest) (*vipkvpb.ListBackupsResponse, error) {
	resp, err := s.listJobs(ctx)
	if err != nil {
		return nil, err
	}
	return resp, s.addUncovered(ctx, resp)
}

// listJobs returns the jobs, and keeps them for the metrics.
func (s *Service) listJobs(ctx context.Context) (*vipkvpb.ListBackupsResponse, error) {
	holds, err := s.holds(ctx)
	if err != nil {
		return nil, err
	}
	var keyChanged uint64
	if len(holds) > 0 {
		if keyChanged, err = s.cfg.Registry.RootKeyChanged(ctx); err != nil {
			return nil, err
		}
	}
	resp := &vipkvpb.ListBackupsResponse{NowMs: s.cfg.NowMs()}
	for _, h := range holds {
		if h.Temporary || h.Superseded {
			continue
		}
		job := &vipkvpb.BackupJob{Name: h.Job, Destination: h.Destination, Tenants: h.TenantNames, CreatedMs: h.CreatedMs,
			RestorableMs: proto.Timestamp(h.Restorable).Physical(), HoldExpiresMs: h.ExpiresMs, Error: h.Error,
			LastRunMs: proto.Timestamp(max(h.LastRun, h.Restorable)).Physical(),
			Failed:    h.Failed[:min(len(h.Failed), namesListed)], FailedCount: uint32(len(h.Failed)),
			Unfinished: h.Unfinished, UnfinishedCount: h.UnfinishedCount}
		if job.Empty = h.Empty; h.Empty {
			job.LastRunMs = proto.Timestamp(h.LastRun).Physical()
		}
		if h.ExpiresMs > resp.NowMs {
			job.HoldMs = proto.Timestamp(h.At).Physical()
		}
		if h.OwnerUntilMs > resp.NowMs {
			job.Running = h.Owner
		}
		job.NeedsOldRootKey, err = s.needsOldRootKey(ctx, h.HoldRecord, keyChanged)
		if err != nil {
			return nil, err
		}
		resp.Jobs = append(resp.Jobs, job)
	}
	addProgress(resp, holds)
	s.seen.Store(&resp.Jobs)
	return resp, nil
}

// addUncovered adds the tenants that none of the jobs includes. It goes by their names, as the jobs' next runs will.
func (s *Service) addUncovered(ctx context.Context, resp *vipkvpb.ListBackupsResponse) error {
	if len(resp.Jobs) == 0 || slices.ContainsFunc(resp.Jobs, func(j *vipkvpb.BackupJob) bool { return len(j.Tenants) == 0 }) {
		return nil
	}
	covered := map[string]bool{}
	for _, job := range resp.Jobs {
		for _, name := range job.Tenants {
			covered[name] = true
		}
	}
	for after := proto.TenantID(0); ; {
		records, err := s.cfg.Registry.ListAfter(ctx, after, tenantsMax)
		for _, t := range records {
			if after = proto.TenantID(t.Id); covered[t.Name] || CheckPhase(t) != nil || tenant.Elsewhere(t.PairRole) {
				continue
			}
			if resp.UncoveredCount++; len(resp.Uncovered) < namesListed {
				resp.Uncovered = append(resp.Uncovered, t.Name)
			}
		}
		if err != nil || len(records) < tenantsMax {
			return err
		}
	}
}

// emitRun reports the end of a run. It leaves out the run's error, which ListBackups has.
func (s *Service) emitRun(req *vipkvpb.FinishBackupRequest) {
	about, outcome := event.Event{Kind: event.Backup}, "is complete"
	switch {
	case req.Error != "" && req.Stored != 0:
		about.Severity, outcome = event.Warning, "is incomplete"
	case req.Error != "":
		about.Severity, outcome = event.Error, "has failed"
	case req.UnfinishedCount > 0:
		outcome = "is stored, and full backups go on"
	case req.Empty:
		outcome = "has found no tenant to back up"
	}
	if req.Tenants > 0 {
		outcome += fmt.Sprintf(" (tenants: %d, rows: %d, size: %s)", req.Tenants, req.Rows, input.RoughSize(req.Bytes))
	}
	s.cfg.Events.Emit(about, "a run of backup %s %s", req.Job, outcome)
}
