// Package sites has the operations on paired clusters that take several calls: it pairs two clusters, waits for tenants to
// change their state, verifies a copy, and keeps a former primary's lost writes. It is a client of the public API. Each
// operation can be repeated after an interruption.
package sites

import (
	"context"
	"fmt"
	"slices"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/proto/wait"
)

const (
	pollInterval   = 100 * time.Millisecond
	differencesMax = 100 // kept by a Verification
)

// Goal reports whether a tenant has completed a change. The tenant is nil if it is not paired.
type Goal func(*vipkvpb.PairedTenant) bool

// Following is the Goal of a first copy.
func Following(t *vipkvpb.PairedTenant) bool {
	return t.GetState() == vipkvpb.PairState_PAIR_STATE_FOLLOWING
}

// Protected is Following, and also requires that a primary enforces its bound on the lag, if it has one.
func Protected(t *vipkvpb.PairedTenant) bool {
	return Following(t) && (t.MaxLagMs == 0 || t.MaxLagEnforced)
}

// Serving is the Goal of a switch and a promotion.
func Serving(t *vipkvpb.PairedTenant) bool {
	return t.GetRole() == vipkvpb.PairRole_PAIR_ROLE_PRIMARY && t.State != vipkvpb.PairState_PAIR_STATE_SWITCHING
}

// Removed is the Goal of a removal.
func Removed(t *vipkvpb.PairedTenant) bool { return t == nil }

// Progress is the state of some tenants on their way to a Goal.
type Progress struct {
	Status  *vipkvpb.StandbyStatus // only of these tenants
	Pending []string               // those that have not reached it
	Problem string                 // of one of those; empty: none
}

// Poll returns the progress of the named tenants. It fails if one of them cannot go on without the operator.
func Poll(ctx context.Context, admin *client.Admin, names []string, goal Goal) (Progress, error) {
	only := ""
	if len(names) == 1 {
		only = names[0]
	}
	all, err := admin.StandbyStatus(ctx, only)
	if err != nil {
		return Progress{}, err
	}
	byName := map[string]*vipkvpb.PairedTenant{}
	for _, t := range all.Tenants {
		byName[t.Name] = t
	}
	p := Progress{Status: &vipkvpb.StandbyStatus{Summary: all.Summary}}
	for _, name := range names {
		t := byName[name]
		if t != nil {
			p.Status.Tenants = append(p.Status.Tenants, t)
		}
		if goal(t) {
			continue
		}
		if p.Pending = append(p.Pending, name); t.GetProblem() != "" {
			p.Problem = name + ": " + t.Problem
		}
		if s := t.GetState(); s == vipkvpb.PairState_PAIR_STATE_STALE || s == vipkvpb.PairState_PAIR_STATE_DIVERGED {
			return p, status.Errorf(codes.FailedPrecondition, "tenant %s is %s: %s", name, proto.Word(s), t.Problem)
		}
	}
	return p, nil
}

// Await polls until the named tenants have reached the goal.
func Await(ctx context.Context, admin *client.Admin, names []string, goal Goal) error {
	for {
		p, err := Poll(ctx, admin, names, goal)
		if err != nil || len(p.Pending) == 0 {
			return err
		}
		if err := (wait.Real{}).Sleep(ctx, pollInterval); err != nil {
			return fmt.Errorf("wait for tenant %s (%s): %w", p.Pending[0], p.Problem, err)
		}
	}
}

// Names returns the names of the tenants that have one of the roles, or of all if no role is given.
func Names(s *vipkvpb.StandbyStatus, roles ...vipkvpb.PairRole) []string {
	names := []string{}
	for _, t := range s.Tenants {
		if len(roles) == 0 || slices.Contains(roles, t.Role) {
			names = append(names, t.Name)
		}
	}
	return names
}

// Verification is the result of Verify.
type Verification struct {
	Rows, Bytes uint64
	Differences []string // the first 100; empty: both sides are identical
}

// Verify compares the standby's copy of a tenant with the primary. progress, if set, gets the result so far after each page.
func Verify(ctx context.Context, standby *client.Admin, tenant string, progress func(Verification)) (v Verification, _ error) {
	for req := (&vipkvpb.VerifyStandbyRequest{Tenant: tenant}); ; {
		page, err := standby.VerifyStandby(ctx, req)
		if err != nil {
			return v, fmt.Errorf("tenant %s: %w", tenant, err)
		}
		v.Rows, v.Bytes = v.Rows+page.Rows, v.Bytes+page.Bytes
		v.Differences = append(v.Differences, page.Differences[:min(len(page.Differences), differencesMax-len(v.Differences))]...)
		if req.Resume = page.Resume; len(req.Resume) == 0 {
			return v, nil
		}
		if progress != nil {
			progress(v)
		}
	}
}
