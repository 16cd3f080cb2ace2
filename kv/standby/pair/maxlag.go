package pair

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/event"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/version"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// This file bounds the loss in a promotion (I7). Each node goes by the positions up to which the standby has trimmed the journals.
// Those are stored, so a node that learns nothing new refuses writes by itself.

const (
	// maxLagMin leaves room for a round, a trim and a node's next read, which take 3 s together.
	maxLagMin = 5 * time.Second
	maxLagMax = 24 * time.Hour
)

func maxLagOf(p *record) time.Duration { return time.Duration(p.MaxLagMs) * time.Millisecond }

func hasMaxLag(p *record) bool { return p.GetRole() == primary && p.MaxLagMs != 0 }

func isBounded(p *record) bool { return hasMaxLag(p) && p.Bounded }

// MaxLag returns the bound of a primary, also while it is not in force, or 0. It does not block.
func (s *Service) MaxLag(t proto.TenantID) time.Duration {
	if p := s.cfg.Fences.Pair(t); hasMaxLag(p) {
		return maxLagOf(p)
	}
	return 0
}

// AdmitWrite fails while a tenant's standby is further behind than its bound allows. It does not block.
func (s *Service) AdmitWrite(t proto.TenantID) error {
	if p := s.cfg.Fences.Pair(t); isBounded(p) && !s.withinMaxLag(p) {
		return rpcerr.StandbyBehind(maxLagOf(p))
	}
	return nil
}

func (s *Service) withinMaxLag(p *record) bool {
	position := max((*s.confirmed.Load())[idOf(p)], proto.Timestamp(p.Since)) // after a switch, the standby lacks nothing
	return p.Whole && s.cfg.NowMs()-position.Physical() <= p.MaxLagMs
}

// watchLag keeps this node's bounds and s.confirmed up to date, until ctx ends. It reads nothing while no tenant is paired.
func (s *Service) watchLag(ctx context.Context) {
	for sleep(ctx, exchangePause) {
		if !slices.ContainsFunc(s.cfg.Fences.Pairs(), isPaired) {
			continue
		}
		if limited, _ := s.pairs(ctx, hasMaxLag); len(limited) > 0 { // after any error, the old positions stay, which is safe
			if confirmed, err := s.feed().Confirmed(ctx); err == nil {
				s.confirmed.Store(&confirmed)
			}
		}
	}
}

// enforceMaxLag puts a bound into force once the standby has come within it. The standby must have confirmed a position since
// the operator's last resume, or a bound that is lifted early in an outage would return at once.
func (r *runner) enforceMaxLag(ctx context.Context) error {
	due := filter(r.cfg.Fences.Pairs(), func(p *record) bool {
		return hasMaxLag(p) && !p.Bounded && journals(p) && r.withinMaxLag(p) && uint64((*r.confirmed.Load())[idOf(p)]) > p.Resumed
	})
	return r.cfg.Registry.ChangePairs(ctx, due, func(p *record) { p.Bounded = true })
}

// checkMaxLag fails unless both clusters can enforce a bound.
func (s *Service) checkMaxLag(ctx context.Context, ms int64) error {
	if ms == 0 {
		return nil
	}
	if ms < maxLagMin.Milliseconds() || ms > maxLagMax.Milliseconds() {
		return rpcerr.Invalid("max_lag_ms", "must be from 5 s to 24 h, or 0 for no bound")
	}
	peer, site, err := s.askPeer(ctx)
	if err = cmp.Or(s.cfg.ClusterVersion.Require(version.Readiness, "a bound on the lag"), err); err != nil || peer == nil {
		return err
	}
	if site.ClusterVersion < uint32(version.Readiness) {
		return refuse("%s would not enforce the bound after a switch; first run `vipkv upgrade finish` there", peer.Peer.Name)
	}
	return nil
}

// setMaxLag gives the request's bound, if it has one, to the primaries that it names.
func (s *Service) setMaxLag(ctx context.Context, req *vipkvpb.AddStandbyRequest) error {
	return s.change(ctx, func(p *record) bool {
		return req.MaxLagMs != nil && p.Role == primary && (req.Tenants.All || p.Name == req.Tenants.Name) && p.MaxLagMs != *req.MaxLagMs
	}, func(p *record) { p.MaxLagMs, p.Bounded = *req.MaxLagMs, isBounded(p) })
}

// ResumeStandby implements vipkvpb.StandbyServer.
func (s *Service) ResumeStandby(ctx context.Context, req *vipkvpb.ResumeStandbyRequest) (*vipkvpb.StandbyStatus, error) {
	return onRunner(ctx, s, vipkvpb.Standby_ResumeStandby_FullMethodName, req, (*runner).resumeAlone)
}

func (r *runner) resumeAlone(ctx context.Context, req *vipkvpb.ResumeStandbyRequest) (*vipkvpb.StandbyStatus, error) {
	pairs, err1 := r.choosePaired(ctx, req.Tenants)
	now, err2 := r.cfg.Now(ctx)
	if err := cmp.Or(err1, err2); err != nil {
		return nil, err
	}
	if !req.Tenants.All && !claims(pairs[0]) {
		return nil, errNotResumed(pairs[0].Name)
	}
	if req.LiftMaxLag {
		lifted := func(p *record) bool { return hasMaxLag(p) && p.Resumed < uint64(now) }
		if err := r.change(ctx, among(pairs, lifted), func(p *record) { p.Bounded, p.Resumed = false, uint64(now) }); err != nil {
			return nil, err
		}
		r.announce(event.Warning, filter(pairs, isBounded), "the bound on the lag is lifted until the standby has caught up")
	}
	if err := cmp.Or(r.resume(ctx, pairs), r.refreshNodes(ctx, false)); err != nil {
		return nil, err
	}
	return r.status(ctx, req.Tenants.Name)
}

func errNotResumed(name string) error {
	return refuse("this cluster is not the primary of tenant %q; if the primary is lost, see `vipkv standby promote --help`", name)
}
