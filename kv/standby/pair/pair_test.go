package pair

import (
	"context"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/encryption"
	"github.com/vipkv/vipkv/kv/standby/follow"
	"github.com/vipkv/vipkv/kv/tenant"
	"github.com/vipkv/vipkv/kv/tenant/tenanttest"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

func TestOfTwoPrimariesExactlyOneIsSuperseded(t *testing.T) {
	steps := []internalpb.PairRecord_Step{steady, restamping, promoted, stale}
	for _, own := range steps {
		for _, other := range steps {
			for generation := uint64(2); generation <= 4; generation++ {
				east := func() *record { return &record{ClusterId: "e", Role: primary, Step: own, Generation: 3, Journal: 1} }
				west := func() *record {
					return &record{ClusterId: "w", Role: primary, Step: other, Generation: generation, Journal: 1}
				}
				e, w := east(), west()
				react(e, &state{Pair: west()}, follow.Status{})
				react(w, &state{Pair: east()}, follow.Status{})
				if claims(e) == claims(w) || claims(e) != (generation < 3) || e.Generation != w.Generation {
					t.Errorf("%v and %v became %v and %v", east(), west(), e, w)
				}
			}
		}
	}
}

// A peer that does not know a tenant, as after a recovery, changes no role.
func TestUnknownTenantKeepsItsRole(t *testing.T) {
	for _, role := range []vipkvpb.PairRole{primary, standby, superseded} {
		for step := range internalpb.PairRecord_Step_name {
			p := &record{Role: role, Step: internalpb.PairRecord_Step(step), Generation: 1, Journal: 1}
			if react(p, nil, follow.Status{}); p.Role != role || follows(p) {
				t.Errorf("%v at step %d became %v", role, step, p)
			}
		}
	}
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func errorOf[T any](_ T, err error) error { return err }

func TestPeerReachesOnlyPairedTenants(t *testing.T) {
	ctx, kv, keyfile, newest := t.Context(), tenanttest.New(), must(encryption.NewKeyfile()), version.Fixed(version.Newest)
	registry := must(tenant.NewRegistry(tenant.RegistryConfig{KV: kv, Service: keyfile, RootKey: keyfile.Active(), Pepper: keyfile.Pepper(),
		ClusterVersion: newest, Fingerprint: func(context.Context) (string, error) { return "", nil }}))
	s := New(Config{KV: kv, Registry: registry, Fences: tenant.NewFences(func() tenant.SystemKV { return kv }), ClusterVersion: newest,
		Now: func(context.Context) (proto.Timestamp, error) { return 1, nil }})
	s.runner.Store(newRunner(ctx, s))
	create := func(name string, changes ...func(*record)) *record {
		made, _, err := registry.Create(ctx, name)
		p := &record{Tenant: must(made, err).Id, PeerTenant: made.Id, Name: name, Domain: made.Keys.DomainId}
		for _, change := range changes {
			err := registry.ChangePairs(ctx, []*record{p}, func(p *record) { p.Generation = 1; change(p) })
			p = byDomain(must(s.pairs(ctx, nil)))[must(p, err).Domain]
		}
		return p
	}
	bank, l := create("bank", beginJournal, func(p *record) { p.Whole = true }), s.Link()
	if got := must(l.Records(ctx, &internalpb.PairList{Pairs: []*record{bank}})); len(got.Tenants[0].Access.Credentials) != 1 {
		t.Errorf("the records of a paired tenant are %v", got)
	}
	for _, p := range []*record{create("never"), create("former", beginJournal, endPairing), {}, {PeerTenant: uint32(keys.InternalTenant)}} {
		one, list := &internalpb.JournalTenant{Id: p.PeerTenant, Journal: p.Journal}, []*record{bank, p}
		both := []*internalpb.JournalTenant{{Id: bank.Tenant, Journal: bank.Journal}, one}
		for method, err := range map[string]error{
			"Begin":   errorOf(l.Begin(ctx, &internalpb.JournalBeginRequest{Tenant: one})),
			"Rows":    errorOf(l.Rows(ctx, &internalpb.JournalRowsRequest{Tenant: one})),
			"Round":   errorOf(l.Round(ctx, &internalpb.JournalRoundRequest{Tenants: both})),
			"Trim":    errorOf(l.Trim(ctx, &internalpb.JournalTrimRequest{Tenants: both})),
			"Records": errorOf(l.Records(ctx, &internalpb.PairList{Pairs: list})),
			"Yield":   errorOf(l.Yield(ctx, &internalpb.PairList{Pairs: list})),
			"Release": errorOf(l.Release(ctx, &internalpb.ReleaseRequest{Pairs: list, Again: true})),
		} {
			if code := status.Code(err); code != codes.PermissionDenied && code != codes.FailedPrecondition {
				t.Errorf("%s of tenant %d: %v", method, p.PeerTenant, err)
			}
		}
	}
	if left := must(s.pairs(ctx, isPaired)); len(left) != 1 || !journals(left[0]) {
		t.Errorf("the refused calls have left %v", left)
	}
}

func TestRolledBackStandbyNeedsANewCopy(t *testing.T) {
	east, west := &record{Role: primary, Generation: 1, Journal: 1}, &record{Role: standby, Generation: 1, Journal: 1}
	react(west, &state{Pair: east}, follow.Status{Consistent: true, Err: follow.ErrRolledBack})
	react(east, &state{Pair: west}, follow.Status{})
	if west.Step != stale || east.Step != stale || east.Reason != follow.ErrRolledBack.Error() {
		t.Errorf("they became %v and %v", east, west)
	}
}
