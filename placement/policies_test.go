package placement

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// newPooled returns a cluster whose three nodes had the label pool=main before its upgrade was finished.
func newPooled(t *testing.T) *upgrading {
	u := newUpgrading(t)
	for _, info := range u.infos {
		info.Locality = map[string]string{"pool": "main"}
	}
	u.install(1, 2, 3)
	var closed *version.ClosedError
	for _, err := range []error{u.place(&vipkvpb.PlacementPolicy{}),
		u.driver.Decommission(t.Context(), &vipkvpb.DecommissionNodeRequest{NodeId: 1})} {
		if !errors.As(err, &closed) {
			t.Fatalf("before the upgrade is finished: %v", err)
		}
	}
	u.finish()
	u.rounds(1, 2, 3)
	return u
}

func (u *upgrading) place(p *vipkvpb.PlacementPolicy) error {
	return u.driver.PlaceTenant(u.t.Context(), &internalpb.PolicyRecord{Tenant: 7, Name: "acme", Policy: p})
}

func (u *upgrading) placement() *internalpb.PlacementOfResponse {
	u.t.Helper()
	resp, err := u.driver.PlacementOf(7)
	if err != nil {
		u.t.Fatal(err)
	}
	return resp
}

func TestLabelFromBeforeTheUpgradeReservesNoNode(t *testing.T) {
	u := newPooled(t)
	for n, pool := range []string{"main", "vip"} {
		info := address(4 + n)
		info.Locality, info.NewestVersion = map[string]string{"pool": pool}, uint32(version.Newest)
		if _, err := u.driver.Join(t.Context(), &internalpb.JoinRequest{Node: info}); err != nil {
			t.Fatal(err)
		}
	}
	for range 2 {
		if p := u.placement(); !slices.Equal(p.Excluded, []uint64{5}) || p.Placement.Missing != nil {
			t.Errorf("a tenant without a policy: %v", p)
		}
		u.failOver()
	}
	if err := u.place(&vipkvpb.PlacementPolicy{Require: map[string]string{"pool": "vip"}}); err != nil {
		t.Fatal(err)
	}
	u.failOver()
	view, err := u.driver.ClusterView(t.Context(), nil)
	if want := "tenant acme needs 3 nodes with pool=vip, and the cluster has 1"; err != nil || !slices.Contains(view.Problems, want) {
		t.Errorf("got %q, %v; want %q", view.GetProblems(), err, want)
	}
}

func TestBadPolicyChangesNothing(t *testing.T) {
	u, many := newPooled(t), map[string]string{}
	for i := range labelsMax + 1 {
		many[fmt.Sprint(i)] = "a"
	}
	for _, p := range []*vipkvpb.PlacementPolicy{
		{Replicas: 1}, {Replicas: 4}, {Replicas: 7}, {Require: many}, {Leaders: map[string]string{"zone": ""}},
		{Require: map[string]string{"": "a"}}, {Require: map[string]string{"zone": "a\n"}},
		{Require: map[string]string{"zone": strings.Repeat("a", labelBytesMax+1)}},
		{Require: map[string]string{"zone": "a"}, Leaders: map[string]string{"zone": "b"}},
		{Exclusive: true}, {Exclusive: true, Require: map[string]string{"pool": "main"}},
	} {
		var invalid *rpcerr.InvalidArgumentError
		if err := u.place(p); !errors.As(err, &invalid) || u.placement().Placement.Policy != nil {
			t.Errorf("%v: %v", p, err)
		}
	}
}

// A save that has failed may have taken effect. The next driver must not follow a policy that this one never showed.
func TestPolicyInDoubtIsOverwritten(t *testing.T) {
	u := newPooled(t)
	u.state.set(errors.New("no answer"), nil)
	if err := u.place(&vipkvpb.PlacementPolicy{Replicas: 5}); err == nil {
		t.Fatal("the save has not failed")
	}
	u.state.set(nil, nil)
	kv, err := encodeRecord([]byte(policyKey(7)), &internalpb.PolicyRecord{Tenant: 7, Policy: &vipkvpb.PlacementPolicy{Replicas: 5}})
	if err != nil {
		t.Fatal(err)
	}
	u.state.data[string(kv.Key)] = kv.Value
	u.rounds(1, 2, 3)
	if u.failOver(); u.placement().Placement.Policy != nil {
		t.Error("the policy has come back")
	}
}

func TestPolicyEndsWithItsTenant(t *testing.T) {
	u := newPooled(t)
	u.driver.cfg.TenantKey = func(t proto.TenantID) string { return fmt.Sprint("tenant/", t) }
	u.state.data["tenant/7"] = nil
	if err := u.place(&vipkvpb.PlacementPolicy{}); err != nil {
		t.Fatal(err)
	}
	for _, exists := range []bool{true, false} {
		for range sweepEveryFlushes {
			u.rounds()
		}
		if _, saved := u.state.data[policyKey(7)]; saved != exists || (u.placement().Placement.Policy != nil) != exists {
			t.Errorf("the tenant exists: %v; its policy: %v", exists, saved)
		}
		delete(u.state.data, "tenant/7")
	}
}

func TestDeadNodeIsLostUntilItReturns(t *testing.T) {
	u := newPooled(t)
	pass := func(nodes ...uint64) vipkvpb.NodeState {
		for range 25 {
			u.clock.add(200)
			u.report(nodes...)
			u.driver.Tick()
		}
		return u.driver.mu.act.member(3).nodeState()
	}
	pass(1, 2, 3)
	if err := u.driver.MarkDead(t.Context(), 3); status.Code(err) != codes.FailedPrecondition {
		t.Errorf("a live node: %v", err)
	}
	pass(1, 2)
	if err := u.driver.MarkDead(t.Context(), 3); err != nil {
		t.Fatal(err)
	}
	u.failOver()
	got := []string{proto.Word(pass(1, 2)), proto.Word(pass(1, 2, 3)), proto.Word(pass(1, 2))}
	if !slices.Equal(got, []string{"lost", "live", "unreachable"}) {
		t.Errorf("the node was %v", got)
	}
}

func TestSystemRangeHasAPolicyBehindItsGate(t *testing.T) {
	place := func(u *upgrading, p *vipkvpb.PlacementPolicy) error {
		return u.driver.PlaceTenant(t.Context(), &internalpb.PolicyRecord{Policy: p})
	}
	u := newPooled(t)
	u.driver.mu.act.version = &internalpb.VersionRecord{Version: uint32(version.Push - 1)}
	var closed *version.ClosedError
	if err := place(u, &vipkvpb.PlacementPolicy{Replicas: 5}); !errors.As(err, &closed) {
		t.Errorf("before the gate: %v", err)
	}
	u.driver.mu.act.version = &internalpb.VersionRecord{Version: uint32(version.Guarantees - 1)}
	if err := place(u, &vipkvpb.PlacementPolicy{Require: map[string]string{"zone": "a"}}); !errors.As(err, &closed) {
		t.Errorf("required labels before their gate: %v", err)
	}
	u.failOver()
	if err := place(u, &vipkvpb.PlacementPolicy{Replicas: 5}); err != nil {
		t.Fatal(err)
	}
	u.driver.cfg.TenantKey = func(t proto.TenantID) string { return fmt.Sprint("tenant/", t) }
	for range sweepEveryFlushes {
		u.rounds()
	}
	u.failOver()
	view, err := u.driver.ClusterView(t.Context(), nil)
	if want := "the system range needs 5 nodes, and the cluster has 3"; err != nil || !slices.Contains(view.Problems, want) {
		t.Errorf("got %q, %v; want %q", view.GetProblems(), err, want)
	}
}

func TestSystemRangeRequiresOnlyLabelsThatNodesHave(t *testing.T) {
	u := newPooled(t)
	place := func(pool string) error {
		policy := &vipkvpb.PlacementPolicy{Require: map[string]string{"pool": pool}}
		return u.driver.PlaceTenant(t.Context(), &internalpb.PolicyRecord{Policy: policy})
	}
	if err := place("mian"); status.Code(err) != codes.FailedPrecondition {
		t.Errorf("a label that no node has: %v", err)
	}
	if _, saved := u.state.data[policyKey(proto.SystemTenant)]; saved {
		t.Error("the refused policy was saved")
	}
	if err := place("main"); err != nil {
		t.Errorf("a label that three nodes have: %v", err)
	}
	if err := u.driver.PlaceTenant(t.Context(), &internalpb.PolicyRecord{}); err != nil {
		t.Errorf("the removal of the policy: %v", err)
	}
}
