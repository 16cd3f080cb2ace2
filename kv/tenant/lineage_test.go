package tenant_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/kv/tenant"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

func TestEachFieldOfATenantHasAnOwner(t *testing.T) {
	owners, fields := tenant.FieldOwnersForTest(), new(internalpb.TenantRecord).ProtoReflect().Descriptor().Fields()
	for i := range fields.Len() {
		if name := fields.Get(i).Name(); owners[name] == 0 {
			t.Errorf("add TenantRecord.%s to fieldOwners: does it belong to the customer, or to the data?", name)
		}
		if _, listed := tenant.FieldIsCopiedForTest()[fields.Get(i).Name()]; !listed {
			t.Errorf("add TenantRecord.%s to fieldIsCopied: does a standby get it from its primary?", fields.Get(i).Name())
		}
	}
	if len(owners) > fields.Len() {
		t.Error("fieldOwners lists a field that does not exist")
	}
}

// replace carries out a replacement. meanwhile runs between the suspension and the swap.
func (f *fixture) replace(
	t *testing.T, name, by string, retention vipkvpb.ReplaceRetention, meanwhile func(),
) (*tenant.Replacement, error) {
	ctx, old := t.Context(), must(f.registry.Get(t.Context(), name))
	req := &vipkvpb.ReplaceTenantRequest{Name: name, Id: old.Id, By: by, ById: must(f.registry.Get(ctx, by)).Id, Retention: retention}
	for range 2 { // as after a failover
		if err := f.registry.SuspendForSwap(ctx, req); err != nil {
			return nil, err
		}
	}
	if meanwhile != nil {
		meanwhile()
	}
	f.advance(t, time.Second)
	return f.registry.Swap(ctx, req, proto.MakeTimestamp(f.clock().UnixMilli(), 0), proto.Word(old.Phase) == "active")
}

// fenced returns what a node learns of a tenant's fence.
func (f *fixture) fenced(t *testing.T, id uint32) bool {
	fences := tenant.NewFences(func() tenant.SystemKV { return f.kv })
	check(fences.Learn(t.Context()))
	return fences.Fenced(proto.TenantID(id))
}

func TestSuccessionsLeadToAllPredecessors(t *testing.T) {
	f := newFixture(t, nil)
	for _, name := range []string{"acme", "second", "third"} {
		f.create(t, name)
	}
	expect := func(want string) {
		t.Helper()
		acme := must(f.registry.Get(t.Context(), "acme"))
		var ids []uint32
		for _, s := range tenant.Predecessors(acme.Id, acme.Successions) {
			ids = append(ids, s.PredecessorId)
		}
		if got := fmt.Sprint(acme.Id, " after ", ids, " pays as ", tenant.CustomerOf(acme)); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
	must(f.replace(t, "acme", "second", 0, nil))
	expect("2 after [1] pays as 1")
	must(f.registry.Delete(t.Context(), "second"))
	must(f.replace(t, "acme", "third", 0, nil))
	expect("3 after [2 1] pays as 1")
	must(f.registry.Resume(t.Context(), "third"))
	must(f.replace(t, "acme", "third", 0, nil))
	expect("2 after [3 1] pays as 1")
}

func TestReplacementKeepsAnOperatorsSuspension(t *testing.T) {
	for when, want := range map[string]string{"never": "active", "before": "suspended", "meanwhile": "suspended", "recovery": "suspended"} {
		f := newFixture(t, nil)
		f.create(t, "acme")
		var meanwhile func()
		switch suspend := func() { must(f.registry.Suspend(t.Context(), "acme")) }; when {
		case "before":
			suspend()
		case "meanwhile":
			meanwhile = suspend
		case "recovery":
			must(tenant.Hold(t.Context(), f.kv, 1, 0))
		}
		f.create(t, "copy")
		p := must(f.replace(t, "acme", "copy", 0, meanwhile))
		if proto.Word(p.By.Phase) != want || f.fenced(t, p.By.Id) != (want == "suspended") || !f.fenced(t, p.Old.Id) {
			t.Errorf("suspended %s: the successor is %v, want %s with the fences that go with it", when, p.By.Phase, want)
		}
		if must(f.registry.Resume(t.Context(), "acme")); f.fenced(t, p.By.Id) {
			t.Errorf("suspended %s: the fence outlasts the suspension", when)
		}
	}
}

func TestReplacementKeepsTheGeneration(t *testing.T) {
	f := newFixture(t, nil)
	f.create(t, "acme")
	f.create(t, "copy")
	check(f.registry.ChangePairs(t.Context(), []*internalpb.PairRecord{{Tenant: 1}}, func(p *internalpb.PairRecord) { p.Generation = 4 }))
	must(f.replace(t, "acme", "copy", 0, nil))
	if acme := must(f.registry.Get(t.Context(), "acme")); acme.Id != 2 || acme.Generation != 4 {
		t.Errorf("tenant %d has the generation %d, and its clients have seen 4", acme.Id, acme.Generation)
	}
}

func TestReplacementDoesNotChooseARetention(t *testing.T) {
	for choice, want := range map[vipkvpb.ReplaceRetention]int64{
		vipkvpb.ReplaceRetention_REPLACE_RETENTION_CURRENT: 60_000, vipkvpb.ReplaceRetention_REPLACE_RETENTION_OTHER: 0} {
		f := newFixture(t, nil)
		_, credential := f.create(t, "acme")
		f.create(t, "copy")
		check(f.registry.SetRetention(t.Context(), "acme", 60_000))
		if _, err := f.replace(t, "acme", "copy", 0, nil); status.Code(err) != codes.FailedPrecondition {
			t.Errorf("without a choice: %v", err)
		}
		check(f.authenticate(t, credential)) // the refusal came before the suspension
		if got := must(f.replace(t, "acme", "copy", choice, nil)).By.KeepMs; got != want {
			t.Errorf("%v: the retention is %d, want %d", choice, got, want)
		}
	}
}

func TestLineageWaitsForItsGate(t *testing.T) {
	f := newFixture(t, nil)
	f.registry = must(tenant.NewRegistry(tenant.RegistryConfig{KV: f.kv, Service: f.keys, RootKey: f.keys.Active(),
		Pepper: f.keys.Pepper(), Fingerprint: ownAuthority, ClusterVersion: version.Fixed(version.Lifecycle - 1)}))
	f.create(t, "acme")
	f.create(t, "copy")
	p := must(f.replace(t, "acme", "copy", 0, nil))
	if proto.Word(p.By.Phase) != "active" || len(p.By.Successions)+len(p.Old.Past) > 0 || p.By.Customer != 0 || f.fenced(t, p.Old.Id) {
		t.Errorf("before the gate: %v replaces %v", p.By, p.Old)
	}
}

func TestRelatedTenants(t *testing.T) {
	from := func(domain uint64, sources ...uint64) *vipkvpb.Tenant {
		return &vipkvpb.Tenant{Id: uint32(domain), DomainId: domain, Origin: &vipkvpb.TenantOrigin{DomainIds: sources}}
	}
	imported := from(5)
	imported.Successions = []*vipkvpb.Succession{{PredecessorId: 1, PredecessorDomain: 1, SuccessorId: 5, SuccessorDomain: 5}}
	for name, c := range map[string]struct {
		a, b *vipkvpb.Tenant
		want bool
	}{
		"strangers": {from(1), from(2), false}, "a stranger's copy": {from(1), from(3, 2), false},
		"a copy": {from(1), from(3, 2, 1), true}, "two copies": {from(2, 1), from(3, 1), true},
		"a predecessor": {imported, from(1), true}, "a predecessor's copy": {imported, from(6, 1), true},
	} {
		if tenant.Related(c.a, c.b) != c.want || tenant.Related(c.b, c.a) != c.want {
			t.Errorf("%s: related must be %v", name, c.want)
		}
	}
}

// A key from 0.3.0 has no record of its maker. It counts as the cluster's own only if the cluster cannot be a copy.
func TestMakerOfAnExternalKey(t *testing.T) {
	f := newFixture(t, nil)
	for _, c := range []struct {
		madeBy string
		copied bool
		want   string
	}{{"self", true, ""}, {"other", false, "other"}, {"", false, ""}, {"", true, tenant.UnknownMaker}} {
		r := must(tenant.NewRegistry(tenant.RegistryConfig{KV: f.kv, Service: f.keys, RootKey: f.keys.Active(), Pepper: f.keys.Pepper(),
			Fingerprint: ownAuthority, Cluster: "self", MayBeCopy: func(context.Context) (bool, error) { return c.copied, nil }}))
		if got := must(r.InheritedFrom(t.Context(), c.madeBy)); got != c.want {
			t.Errorf("%+v: inherited from %q", c, got)
		}
	}
}
