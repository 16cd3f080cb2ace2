package source

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/kv/tenant"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
)

const (
	jobsMax        = 256
	ownerBytesMax  = 128
	textBytesMax   = 1024
	holdMillisMax  = 7 * 24 * 3600 * 1000
	leaseMillis    = 15_000 // how long a silent process keeps its job
	changeAttempts = 8
)

// change applies f to a job's record, which is empty if there is none, and stores the result. now is a fresh timestamp.
func (s *Service) change(ctx context.Context, job string, f func(h *internalpb.HoldRecord, now proto.Timestamp) error) error {
	key := mvcc.HoldsPrefix + job
	for attempt := 1; ; attempt++ {
		value, stored, _, err := s.cfg.KV.Get(ctx, key)
		if err != nil {
			return err
		}
		now, err := s.cfg.Now(ctx)
		if err != nil {
			return status.Errorf(codes.Unavailable, "take a timestamp: %v", err)
		}
		h := new(internalpb.HoldRecord)
		if err := gproto.Unmarshal(value, h); err != nil {
			return fmt.Errorf("decode %s: %w", key, err)
		}
		if err := f(h, now); err != nil {
			return err
		}
		if value, err = gproto.Marshal(h); err != nil {
			return err
		}
		err = s.cfg.KV.Commit(ctx, []tenant.Condition{{Key: key, Version: stored}}, []tenant.Mutation{{Key: key, Value: value}})
		if _, raced := errors.AsType[*rpcerr.ConditionFailedError](err); !raced || attempt == changeAttempts {
			return err
		}
	}
}

func checkJob(job string) error {
	if tenant.CheckName(job) != nil {
		return rpcerr.Invalid("job", "must be 1 to 63 of a-z 0-9 . _ -, the first a letter or digit")
	}
	return nil
}

func checkBegin(req *vipkvpb.BeginBackupRequest) error {
	switch {
	case req.Owner == "" || len(req.Owner) > ownerBytesMax:
		return rpcerr.Invalid("owner", "must have 1 to 128 bytes")
	case len(req.Destination) > textBytesMax:
		return rpcerr.TooLarge("destination", len(req.Destination), textBytesMax)
	case req.HoldMs < 0 || req.HoldMs > holdMillisMax:
		return rpcerr.Invalid("hold_ms", "must be between 0 and 7 days")
	case req.Temporary && req.HoldMs != 0 || !req.Temporary && req.At != 0:
		return rpcerr.Invalid("temporary", "excludes hold_ms, and is required for at")
	}
	return checkJob(req.Job)
}

// BeginBackup implements vipkvpb.BackupServer. It takes the run's timestamp after the hold is committed. A garbage
// collector that has missed the hold took its timestamp before that commit, so its safe point lies below the run's.
// Older timestamps have no such guarantee; their rounds fail if versions are missing.
func (s *Service) BeginBackup(ctx context.Context, req *vipkvpb.BeginBackupRequest) (*vipkvpb.BeginBackupResponse, error) {
	if err := cmp.Or(s.cfg.ClusterVersion.Require(version.Backups, "a backup"), checkBegin(req)); err != nil {
		return nil, err
	}
	tenants, err := s.named(ctx, req.Tenants)
	if err != nil {
		return nil, err
	}
	others, err := s.dropAbandoned(ctx)
	if err != nil {
		return nil, err
	}
	err = s.change(ctx, req.Job, func(h *internalpb.HoldRecord, now proto.Timestamp) error {
		switch {
		case req.At > uint64(now):
			return rpcerr.Invalid("at", "lies in the future")
		case h.Job == "" && others >= jobsMax:
			return rpcerr.TooLarge("list of backup jobs", others+1, jobsMax)
		case h.Job != "" && h.Temporary != req.Temporary:
			return rpcerr.Invalid("job", "is the name of another kind of job")
		case h.Owner != req.Owner && h.OwnerUntilMs > now.Physical():
			return status.Errorf(codes.AlreadyExists, "the backup job %s is running in the process %s", h.Job, h.Owner)
		}
		if h.Job == "" || h.ExpiresMs <= now.Physical() || req.Temporary {
			h.At = cmp.Or(req.At, uint64(now))
		}
		h.Job, h.Owner, h.Destination, h.Temporary, h.KeepMs = req.Job, req.Owner, req.Destination, req.Temporary, req.HoldMs
		h.CreatedMs, h.TenantNames, h.Tenants = cmp.Or(h.CreatedMs, now.Physical()), req.Tenants, nil
		for _, t := range tenants {
			h.Tenants = append(h.Tenants, t.Id)
		}
		renew(h, now)
		return nil
	})
	if err != nil {
		return nil, err
	}
	now, err := s.cfg.Now(ctx)
	if err != nil {
		return nil, status.Errorf(codes.Unavailable, "take a timestamp: %v", err)
	}
	return &vipkvpb.BeginBackupResponse{To: cmp.Or(req.At, uint64(now)), ClusterId: s.cfg.ClusterID}, nil
}

func renew(h *internalpb.HoldRecord, now proto.Timestamp) {
	h.OwnerUntilMs = now.Physical() + leaseMillis
	h.ExpiresMs = h.OwnerUntilMs + h.KeepMs
}

// storedHold is a job's record with its version.
type storedHold struct {
	*internalpb.HoldRecord
	version uint64
}

func (s *Service) holds(ctx context.Context) ([]storedHold, error) {
	items, err := s.cfg.KV.Scan(ctx, mvcc.HoldsPrefix)
	if err != nil {
		return nil, err
	}
	holds := make([]storedHold, len(items))
	for i, item := range items {
		holds[i] = storedHold{new(internalpb.HoldRecord), item.Version}
		if err := gproto.Unmarshal(item.Value, holds[i].HoldRecord); err != nil {
			return nil, fmt.Errorf("decode %s: %w", item.Key, err)
		}
	}
	return holds, nil
}

// dropAbandoned deletes the temporary holds that have expired, and returns the number of the other holds.
func (s *Service) dropAbandoned(ctx context.Context) (left int, err error) {
	holds, err := s.holds(ctx)
	for _, h := range holds {
		key := mvcc.HoldsPrefix + h.Job
		if !h.Temporary || h.ExpiresMs+leaseMillis > s.cfg.NowMs() || s.cfg.KV.Commit(ctx,
			[]tenant.Condition{{Key: key, Version: h.version}}, []tenant.Mutation{{Key: key, Delete: true}}) != nil {
			left++
		}
	}
	return left, err
}

func checkOwner(h *internalpb.HoldRecord, job, owner string) error {
	switch {
	case h.Job == "":
		return status.Errorf(codes.FailedPrecondition, "the backup job %s was released", job)
	case h.Owner != owner:
		return status.Errorf(codes.FailedPrecondition, "the process %s has taken over the backup job %s", h.Owner, job)
	}
	return nil
}

// RenewBackup implements vipkvpb.BackupServer.
func (s *Service) RenewBackup(ctx context.Context, req *vipkvpb.RenewBackupRequest) (*vipkvpb.RenewBackupResponse, error) {
	if err := checkJob(req.Job); err != nil {
		return nil, err
	}
	return &vipkvpb.RenewBackupResponse{}, s.change(ctx, req.Job, func(h *internalpb.HoldRecord, now proto.Timestamp) error {
		if h.OwnerUntilMs != 0 { // otherwise the call is late, and its run has finished
			renew(h, now)
		}
		return checkOwner(h, req.Job, req.Owner)
	})
}

// FinishBackup implements vipkvpb.BackupServer.
func (s *Service) FinishBackup(ctx context.Context, req *vipkvpb.FinishBackupRequest) (*vipkvpb.FinishBackupResponse, error) {
	if len(req.Error) > textBytesMax {
		return nil, rpcerr.TooLarge("error", len(req.Error), textBytesMax)
	}
	if err := checkJob(req.Job); err != nil {
		return nil, err
	}
	err := s.change(ctx, req.Job, func(h *internalpb.HoldRecord, now proto.Timestamp) error {
		if max(req.Restorable, req.HoldAt) > uint64(now) {
			return rpcerr.Invalid("restorable", "lies in the future")
		}
		h.Restorable, h.Error, h.OwnerUntilMs = max(h.Restorable, req.Restorable), req.Error, 0
		// Runs that keep failing must not hold garbage for ever.
		oldest := proto.MakeTimestamp(max(now.Physical()-h.KeepMs, 0), 0)
		if h.At = max(h.At, req.HoldAt); req.Error != "" {
			h.At = max(h.At, uint64(oldest))
		}
		h.ExpiresMs = now.Physical() + h.KeepMs
		return checkOwner(h, req.Job, req.Owner)
	})
	if err == nil {
		s.refresh(ctx)
	}
	return &vipkvpb.FinishBackupResponse{}, err
}

// ReleaseBackup implements vipkvpb.BackupServer. It succeeds if there is no such job.
func (s *Service) ReleaseBackup(ctx context.Context, req *vipkvpb.ReleaseBackupRequest) (*vipkvpb.ReleaseBackupResponse, error) {
	if err := checkJob(req.Job); err != nil {
		return nil, err
	}
	key := mvcc.HoldsPrefix + req.Job
	_, _, found, err := s.cfg.KV.Get(ctx, key)
	if found {
		err = s.cfg.KV.Commit(ctx, nil, []tenant.Mutation{{Key: key, Delete: true}})
		s.refresh(ctx)
	}
	return &vipkvpb.ReleaseBackupResponse{}, err
}

// ListBackups implements vipkvpb.BackupServer.
func (s *Service) ListBackups(ctx context.Context, _ *vipkvpb.ListBackupsRequest) (*vipkvpb.ListBackupsResponse, error) {
	holds, err := s.holds(ctx)
	if err != nil {
		return nil, err
	}
	resp := &vipkvpb.ListBackupsResponse{NowMs: s.cfg.NowMs()}
	for _, h := range holds {
		if h.Temporary {
			continue
		}
		job := &vipkvpb.BackupJob{Name: h.Job, Destination: h.Destination, Tenants: h.TenantNames, CreatedMs: h.CreatedMs,
			RestorableMs: proto.Timestamp(h.Restorable).Physical(), HoldExpiresMs: h.ExpiresMs, Error: h.Error}
		if h.ExpiresMs > resp.NowMs {
			job.HoldMs = proto.Timestamp(h.At).Physical()
		}
		if h.OwnerUntilMs > resp.NowMs {
			job.Running = h.Owner
		}
		resp.Jobs = append(resp.Jobs, job)
	}
	s.seen.Store(&resp.Jobs)
	return resp, nil
}
