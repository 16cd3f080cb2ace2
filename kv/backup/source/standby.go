package source

import (
	"cmp"
	"context"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/kv/tenant"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/timewait"
	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn/coordinator"
)

// This file reads a standby for a clone, while it goes on following its primary.

// adviceLasts is the margin in the time that a refusal proposes. The primary's time runs on while the operator reads it.
const adviceLasts = 5 * time.Minute

// Standbys says when the rows of a standby are consistent. follow.Reader implements it, and describes the methods.
type Standbys interface {
	Position(context.Context, proto.TenantID) (proto.Timestamp, error)
	Between(ctx context.Context, t proto.TenantID, at proto.Timestamp, read func(context.Context) error) error
}

func isStandby(t *internalpb.TenantRecord) bool {
	return t.PairRole == vipkvpb.PairRole_PAIR_ROLE_STANDBY
}

// positionOf returns the position of a standby, and fails if that lies before at.
func (s *Service) positionOf(ctx context.Context, t *internalpb.TenantRecord, at uint64) (proto.Timestamp, error) {
	if err := s.cfg.ClusterVersion.Require(version.Readiness, "reading a standby"); err != nil {
		return 0, err
	}
	position, err := s.cfg.Standbys.Position(ctx, proto.TenantID(t.Id))
	if err == nil && at > uint64(position) {
		err = status.Errorf(codes.FailedPrecondition, "the standby has the writes of tenant %q only up to %s; choose an earlier time, or none",
			t.Name, time.UnixMilli(position.Physical()).UTC().Format(time.RFC3339Nano))
	}
	return position, err
}

// atStandbys prepares a temporary hold of a standby. It gives a request without a timestamp the tenant's position, and waits
// until this cluster's time has reached the timestamp.
func (s *Service) atStandbys(
	ctx context.Context, req *vipkvpb.BeginBackupRequest, tenants []*internalpb.TenantRecord,
) (*vipkvpb.BeginBackupRequest, error) {
	if !req.Temporary || len(tenants) != 1 || !isStandby(tenants[0]) {
		return req, nil
	}
	position, err := s.positionOf(ctx, tenants[0], req.At)
	if err != nil && req.At != 0 { // the hold or the first read refuses such a time
		return req, nil
	}
	if err != nil {
		return nil, err
	}
	req = gproto.CloneOf(req)
	req.At = cmp.Or(req.At, uint64(position))
	if err := s.awaitPosition(ctx, tenants[0].Name, proto.Timestamp(req.At)); err != nil {
		return nil, err
	}
	return req, nil
}

// awaitPosition waits until this cluster's time has passed a standby's position, and fails if that would take long.
func (s *Service) awaitPosition(ctx context.Context, name string, position proto.Timestamp) error {
	behind, err := timewait.Until(ctx, position, s.cfg.Now)
	if behind == 0 {
		return err
	}
	return status.Errorf(codes.FailedPrecondition, "the writes of the standby %q lie %v ahead of this cluster's time, so they cannot "+
		"be read; correct any wrong clocks. If `vipkv status` shows a lead on the primary, run `vipkv cluster correct-clock "+
		"--advance-to %s` on this cluster within %v, which makes the keys of all its tenants expire that much earlier",
		name, behind.Round(time.Second), time.UnixMilli(position.Physical()).Add(adviceLasts).UTC().Format(time.RFC3339), adviceLasts)
}

// readerFor returns the reader of a request's tenant. A backup job asks for all sections, and leaves a standby to the peer.
func (s *Service) readerFor(ctx context.Context, t *internalpb.TenantRecord, req *vipkvpb.ReadBackupRequest) (Reader, error) {
	if !isStandby(t) {
		return s.cfg.Reader, nil
	}
	if req.Section == 0 {
		return Reader{}, tenant.CheckServedHere(t)
	}
	_, err := s.positionOf(ctx, t, req.To)
	return Reader{Send: s.cfg.Send, standbys: s.cfg.Standbys}, err
}

// roundOfStandby is round for a standby. After each attempt it asks for less, so that a page fits between two of the primary's rounds.
func (r Reader) roundOfStandby(ctx context.Context, t proto.TenantID, req *internalpb.RoundRequest) (page *internalpb.RoundResponse, err error) {
	limit, maxBytes := req.Limit, req.MaxBytes
	err = r.standbys.Between(ctx, t, proto.Timestamp(cmp.Or(req.From, req.To)), func(ctx context.Context) (err error) {
		attempt := gproto.CloneOf(req)
		attempt.Standby, attempt.Limit, attempt.MaxBytes = true, limit, maxBytes
		limit, maxBytes = (limit+1)/2, (maxBytes+1)/2
		page, err = coordinator.Execute[*internalpb.RoundResponse](ctx, r.Send, t, attempt)
		return err
	})
	if err != nil {
		return nil, err
	}
	return page, nil
}
