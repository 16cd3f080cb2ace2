package source

import (
	"cmp"
	"context"
	"time"

	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

const (
	unfinishedMax = 100
	sizesTimeout  = 2 * time.Second
)

func (s *Service) checkUnfinished(list []*vipkvpb.UnfinishedBackup) error {
	switch {
	case len(list) == 0:
		return nil
	case len(list) > unfinishedMax:
		return rpcerr.TooLarge("list of unfinished backups", len(list), unfinishedMax)
	}
	return s.cfg.ClusterVersion.Require(version.Resumption, "a full backup that outlasts its run")
}

// setUnfinished replaces the unfinished full backups of a record.
func setUnfinished(h *internalpb.HoldRecord, list []*vipkvpb.UnfinishedBackup, count uint32) {
	before := map[uint32]*vipkvpb.UnfinishedBackup{}
	for _, u := range h.Unfinished {
		before[u.Id] = u
	}
	h.Unfinished, h.UnfinishedCount = nil, max(count, uint32(len(list)))
	for _, u := range list {
		old := before[u.GetId()]
		next := &vipkvpb.UnfinishedBackup{Id: u.GetId(), Name: shorten(u.GetName()), At: u.GetAt(), ReadBytes: u.GetReadBytes(),
			ExpectedBytes: u.GetExpectedBytes(), LeftMs: u.GetLeftMs(), Awaited: u.GetAwaited(), Error: shorten(u.GetError()),
			DueSince: cmp.Or(u.GetDueSince(), u.GetAt())}
		if old.GetAt() == next.At && next.ReadBytes == 0 { // a new process has not read the last piece yet
			next.ReadBytes, next.LeftMs = old.GetReadBytes(), old.GetLeftMs()
		}
		h.Unfinished = append(h.Unfinished, next)
	}
}

// addProgress updates the jobs' unfinished full backups from the temporary holds of the processes that work on them.
func addProgress(resp *vipkvpb.ListBackupsResponse, holds []storedHold) {
	for _, h := range holds {
		if !h.Temporary || len(h.Unfinished) == 0 {
			continue
		}
		for _, job := range resp.Jobs {
			for _, u := range job.Unfinished {
				if now := h.Unfinished[0]; u.Id == now.Id && u.At == now.At {
					u.ReadBytes, u.LeftMs, u.Running, u.Error = now.ReadBytes, now.LeftMs, h.OwnerUntilMs > resp.NowMs, now.Error
					u.ExpectedBytes = max(u.ExpectedBytes, now.ExpectedBytes)
				}
			}
		}
	}
}

// addSizes sets the tenants' stored bytes. They serve only for estimates, so a backup does not wait for the placement driver.
func (s *Service) addSizes(ctx context.Context, tenants []*vipkvpb.BackupTenant) {
	ctx, cancel := context.WithTimeout(ctx, sizesTimeout)
	defer cancel()
	req := &internalpb.UseViewRequest{}
	for _, t := range tenants {
		req.Tenants = append(req.Tenants, t.Id)
	}
	if view, err := s.cfg.Use(ctx, req); err == nil && len(view.Tenants) == len(tenants) {
		for i, use := range view.Tenants {
			tenants[i].StoredBytes = use.GetStoredBytes()
		}
	}
}
