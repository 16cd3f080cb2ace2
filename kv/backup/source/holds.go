package source

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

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
	jobsMax         = 256
	ownerBytesMax   = 128
	textBytesMax    = 1024
	failureBytesMax = 256 // of each text in a BackupFailure
	holdMillisMax   = 7 * 24 * 3600 * 1000
	leaseMillis     = 15_000 // how long a silent process keeps its job
	changeAttempts  = 8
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
	case req.FormerJob != "" && (req.Temporary || tenant.CheckName(req.FormerJob) != nil):
		return rpcerr.Invalid("former_job", "must be the name of a job, and excludes temporary")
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
	tenants, failed, err := s.named(ctx, req.Tenants)
	if err != nil {
		return nil, err
	}
	if len(failed) > 0 && len(tenants) == 0 {
		return nil, failed[0].err
	}
	if req, err = s.atStandbys(ctx, req, tenants); err != nil {
		return nil, err
	}
	others, err := s.dropAbandoned(ctx)
	if err != nil {
		return nil, err
	}
	var former *internalpb.HoldRecord
	if i := slices.IndexFunc(others, func(h storedHold) bool { return h.Job == req.FormerJob }); i >= 0 && req.FormerJob != req.Job {
		former = others[i].HoldRecord
	}
	resp, createdMs := &vipkvpb.BeginBackupResponse{ClusterId: s.cfg.ClusterID, ClusterRecords: s.cfg.ClusterVersion.Open(version.Succession)}, int64(0)
	resp.Resumption = s.cfg.ClusterVersion.Open(version.Resumption)
	err = s.change(ctx, req.Job, func(h *internalpb.HoldRecord, now proto.Timestamp) error {
		switch {
		case req.At > uint64(now):
			return rpcerr.Invalid("at", "lies in the future")
		case h.Job == "" && len(failed) > 0 && !req.Partial:
			return failed[0].err
		case h.Job == "" && len(others) >= jobsMax:
			return rpcerr.TooLarge("list of backup jobs", len(others)+1, jobsMax)
		case h.Job != "" && h.Temporary != req.Temporary:
			return rpcerr.Invalid("job", "is the name of another kind of job")
		case h.Owner != req.Owner && h.OwnerUntilMs > now.Physical():
			return status.Errorf(codes.AlreadyExists, "the backup job %s is running in the process %s", h.Job, h.Owner)
		}
		resp.LastRun, resp.LastDestination = s.requiredRun(h, now), h.Destination
		placeHold(h, former, req, now)
		if !req.Temporary && s.cfg.ClusterVersion.Open(version.Lifecycle) {
			h.RunAt = uint64(now)
		}
		h.Job, h.Owner, h.Destination, h.Temporary, h.KeepMs = req.Job, req.Owner, req.Destination, req.Temporary, req.HoldMs
		h.CreatedMs, h.TenantNames, h.Tenants, h.Superseded = cmp.Or(h.CreatedMs, now.Physical()), req.Tenants, nil, false
		for _, t := range tenants {
			h.Tenants = append(h.Tenants, t.Id)
		}
		renew(h, now)
		createdMs = h.CreatedMs
		return nil
	})
	if err == nil && former != nil {
		err = s.supersede(ctx, former, createdMs)
	}
	if err != nil {
		return nil, err
	}
	now, err := s.cfg.Now(ctx)
	if err != nil {
		return nil, status.Errorf(codes.Unavailable, "take a timestamp: %v", err)
	}
	resp.To = cmp.Or(req.At, uint64(now))
	return resp, nil
}

// requiredRun returns the run that a job's destination must have, or 0. h.Restorable may be a run that has stored nothing.
func (s *Service) requiredRun(h *internalpb.HoldRecord, now proto.Timestamp) uint64 {
	switch {
	case h.Empty && h.LastRun < uint64(before(now.Physical(), h.KeepMs)): // the bucket may have expired a standby's last run
		return 0
	case !h.Empty && !s.cfg.ClusterVersion.Open(version.Lifecycle): // h.LastRun is not recorded yet
		return h.Restorable
	}
	return h.LastRun
}

// placeHold decides from when a job holds versions at the beginning of a run. former may be nil.
func placeHold(h, former *internalpb.HoldRecord, req *vipkvpb.BeginBackupRequest, now proto.Timestamp) {
	switch {
	case req.Temporary:
		h.At = cmp.Or(req.At, uint64(now))
	case h.Job == "" && former.GetExpiresMs() > now.Physical():
		h.At = former.At
		for _, f := range former.Failed {
			h.At = min(h.At, cmp.Or(f.HoldAt, h.At))
		}
	case h.ExpiresMs <= now.Physical():
		limitHolds(h, now)
	case h.OwnerUntilMs != 0 && h.OwnerUntilMs <= now.Physical(): // the last run has died, which counts as a failure
		limitHolds(h, before(h.OwnerUntilMs, h.KeepMs))
	}
}

// before returns the timestamp that lies ageMs before a time.
func before(ms, ageMs int64) proto.Timestamp { return proto.MakeTimestamp(max(ms-ageMs, 0), 0) }

// limitHolds makes a job keep nothing that is older than a timestamp, so that runs that keep failing do not hold garbage
// for ever.
func limitHolds(h *internalpb.HoldRecord, oldest proto.Timestamp) {
	if h.At < uint64(oldest) {
		h.At, h.Unfinished, h.UnfinishedCount = uint64(oldest), nil, 0
	}
	limitFailed(h, oldest)
}

// limitFailed ends the holds of failed tenants that are older than a timestamp. Their next run is a full one.
func limitFailed(h *internalpb.HoldRecord, oldest proto.Timestamp) {
	for _, f := range h.Failed {
		if f.HoldAt < uint64(oldest) {
			f.HoldAt = 0
		}
	}
}

// supersede takes a job off the list, unless it has run since its successor was created at createdMs. Its hold stays until
// it expires, because several jobs may have had that name, and each begins with this hold.
func (s *Service) supersede(ctx context.Context, former *internalpb.HoldRecord, createdMs int64) error {
	replaced := func(h *internalpb.HoldRecord) bool {
		return h.Job != "" && !h.Temporary && !h.Superseded && h.ExpiresMs-h.KeepMs <= createdMs
	}
	if !replaced(former) || !s.cfg.ClusterVersion.Open(version.Lifecycle) {
		return nil
	}
	unchanged := errors.New("the job stays as it is")
	err := s.change(ctx, former.Job, func(h *internalpb.HoldRecord, _ proto.Timestamp) error {
		if h.Superseded = replaced(h); !h.Superseded {
			return unchanged
		}
		return nil
	})
	if errors.Is(err, unchanged) {
		return nil
	}
	return err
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

// dropAbandoned deletes the temporary and superseded holds that have expired, and returns the other holds.
func (s *Service) dropAbandoned(ctx context.Context) (left []storedHold, err error) {
	holds, err := s.holds(ctx)
	for _, h := range holds {
		key := mvcc.HoldsPrefix + h.Job
		if !h.Temporary && !h.Superseded || h.ExpiresMs+leaseMillis > s.cfg.NowMs() || s.cfg.KV.Commit(ctx,
			[]tenant.Condition{{Key: key, Version: h.version}}, []tenant.Mutation{{Key: key, Delete: true}}) != nil {
			left = append(left, h)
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
	var progress []*vipkvpb.UnfinishedBackup
	if req.Progress != nil {
		progress = append(progress, req.Progress)
	}
	if err := cmp.Or(checkJob(req.Job), s.checkUnfinished(progress)); err != nil {
		return nil, err
	}
	return &vipkvpb.RenewBackupResponse{}, s.change(ctx, req.Job, func(h *internalpb.HoldRecord, now proto.Timestamp) error {
		if h.OwnerUntilMs != 0 { // otherwise the call is late, and its run has finished
			renew(h, now)
		}
		if h.Temporary {
			setUnfinished(h, progress, 0)
		}
		return checkOwner(h, req.Job, req.Owner)
	})
}

// FinishBackup implements vipkvpb.BackupServer.
func (s *Service) FinishBackup(ctx context.Context, req *vipkvpb.FinishBackupRequest) (*vipkvpb.FinishBackupResponse, error) {
	if len(req.Error) > textBytesMax {
		return nil, rpcerr.TooLarge("error", len(req.Error), textBytesMax)
	}
	if len(req.Failed) > tenantsMax {
		return nil, rpcerr.TooLarge("list of failed tenants", len(req.Failed), tenantsMax)
	}
	if err := cmp.Or(checkJob(req.Job), s.checkUnfinished(req.Unfinished)); err != nil {
		return nil, err
	}
	var silent bool // the job is no backup, or the call is a repetition
	err := s.change(ctx, req.Job, func(h *internalpb.HoldRecord, now proto.Timestamp) error {
		silent = h.Temporary || h.OwnerUntilMs == 0
		if max(req.Restorable, req.HoldAt, req.Stored) > uint64(now) {
			return rpcerr.Invalid("restorable", "lies in the future")
		}
		h.Restorable, h.Error, h.OwnerUntilMs, h.RunAt = max(h.Restorable, req.Restorable), req.Error, 0, 0
		h.ExpiresMs = now.Physical() + h.KeepMs
		h.Empty = req.Empty || h.Empty && max(req.Restorable, req.Stored) == 0
		moveHolds(h, req, now, s.cfg.ClusterVersion.Open(version.Lifecycle))
		if req.Stored != 0 || req.Error == "" {
			setUnfinished(h, req.Unfinished, req.UnfinishedCount)
		}
		if req.Stored != 0 {
			if err := s.noteRootKey(ctx, h); err != nil {
				return err
			}
		}
		return checkOwner(h, req.Job, req.Owner)
	})
	if err == nil {
		s.refresh(ctx)
	}
	if err == nil && !silent {
		s.emitRun(req)
	}
	return &vipkvpb.FinishBackupResponse{}, err
}

// moveHolds moves a job's holds at the end of a run. Without byTenant, the job has one hold for all its tenants.
func moveHolds(h *internalpb.HoldRecord, req *vipkvpb.FinishBackupRequest, now proto.Timestamp, byTenant bool) {
	byTenant = byTenant && req.Stored != 0
	at, exact := req.HoldAt, byTenant && !req.MoreFailed
	if exact {
		at = req.Stored
	}
	if at != 0 {
		if len(h.Failed) == 0 { // otherwise at may have to cover a tenant that has lagged behind h.At
			at = max(at, h.At)
		}
		h.At, h.Failed = at, nil
	}
	if byTenant {
		h.LastRun, h.Failed = max(h.LastRun, req.Stored), nil
		for _, f := range req.Failed {
			h.Failed = append(h.Failed, &vipkvpb.BackupFailure{
				Id: f.GetId(), Name: shorten(f.GetName()), Error: shorten(f.GetError()), HoldAt: f.GetHoldAt()})
		}
	}
	if exact {
		limitFailed(h, before(proto.Timestamp(req.Stored).Physical(), h.KeepMs))
	} else if req.Error != "" {
		limitHolds(h, before(now.Physical(), h.KeepMs))
	}
}

func shorten(text string) string {
	return strings.ToValidUTF8(text[:min(len(text), failureBytesMax)], "")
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
