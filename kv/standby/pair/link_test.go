package pair

import (
	"context"
	"errors"
	"testing"

	"google.golang.org/grpc"
	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/encryption"
	"github.com/vipkv/vipkv/kv/standby/journal"
	"github.com/vipkv/vipkv/kv/tenant"
	"github.com/vipkv/vipkv/kv/tenant/tenanttest"
	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// busyPeer has one entry of each tenant in every round.
type busyPeer struct {
	internalpb.LinkClient
	meanwhile func()
}

func (b busyPeer) Round(_ context.Context, req *internalpb.JournalRoundRequest, _ ...grpc.CallOption) (*internalpb.LinkRound, error) {
	b.meanwhile()
	round := new(internalpb.JournalRoundResponse)
	for _, t := range req.Tenants {
		round.Entries = append(round.Entries, &internalpb.JournalEntry{Tenant: t.Id})
	}
	return &internalpb.LinkRound{Round: round}, nil
}

func TestRowsWaitForRefusedRecords(t *testing.T) {
	ctx, kv := t.Context(), tenanttest.New()
	bank := must(gproto.Marshal(&record{Tenant: 1, PeerTenant: 7, Domain: 5, Role: standby, Generation: 1, Journal: 3}))
	err := kv.Commit(ctx, nil, []tenant.Mutation{{Key: "tenant/pair/0000000001", Value: bank}, {Key: "tenant/fences", Value: []byte{1}}})
	r := newRunner(ctx, New(Config{KV: must(kv, err), Fences: tenant.NewFences(func() tenant.SystemKV { return kv })}))
	must(r.pairs(ctx, nil))
	taken := refusedRecords(nil, errors.New("a credential belongs to another tenant"))
	for i, step := range []struct {
		found setback // during the call
		held  int
	}{{refusedRecords(nil, errTooManyCredentials), 0}, {taken, 1}, {setback{}, 1}, {setback{}, 0}} {
		s := source{r, busyPeer{meanwhile: func() { r.seen.Store(&sighting{setbacks: map[uint64]setback{5: step.found}}) }}}
		round := must(s.Round(ctx, &internalpb.JournalRoundRequest{Tenants: []*internalpb.JournalTenant{{Id: 8, Journal: 9}, {Id: 7, Journal: 3}}}))
		if len(round.Failures) != step.held || len(round.Entries) != 2-step.held || round.Entries[0].Tenant != 8 {
			t.Errorf("round %d is %v", i, round)
		}
	}
}

// A node that has neither led nor served a tenant has not yet read its record.
func TestAnyNodeChecksThePositionOfAStaleStandby(t *testing.T) {
	ctx, kv, keyfile := t.Context(), tenanttest.New(), must(encryption.NewKeyfile())
	registry := must(tenant.NewRegistry(tenant.RegistryConfig{KV: kv, Service: keyfile, RootKey: keyfile.Active(), Pepper: keyfile.Pepper(),
		ClusterVersion: version.Fixed(version.Newest), Fingerprint: func(context.Context) (string, error) { return "", nil }}))
	bank := must(gproto.Marshal(&record{Tenant: 1, Domain: 5, Role: primary, Step: stale, Generation: 1, Journal: 3}))
	err := kv.Commit(ctx, nil, []tenant.Mutation{{Key: "tenant/pair/0000000001", Value: bank}, {Key: "tenant/fences", Value: []byte{1}}})
	fences := tenant.NewFences(func() tenant.SystemKV { return kv })
	l := New(Config{KV: must(kv, err), Registry: registry, Fences: fences, Journal: journal.New(journal.Config{Fences: fences})}).Link()
	got, err := l.Round(ctx, &internalpb.JournalRoundRequest{To: journal.CheckOnly, Tenants: []*internalpb.JournalTenant{{Id: 1, Journal: 3}}})
	if failures := got.GetRound().GetFailures(); len(failures) != 1 || !failures[0].Gone {
		t.Errorf("the answer is %v, %v, but the journal is gone", got, err)
	}
}
