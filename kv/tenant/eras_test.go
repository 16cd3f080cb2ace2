package tenant_test

import (
	"testing"

	"github.com/vipkv/vipkv/kv/tenant"
	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

func TestErasTranslate(t *testing.T) {
	cloneOf := func(source tenant.Eras, domain, at uint64) tenant.Eras {
		return tenant.ErasOf(&internalpb.TenantRecord{Keys: &internalpb.TenantKeys{DomainId: domain}, Eras: source,
			Origin: &vipkvpb.TenantOrigin{At: at, DomainIds: []uint64{1}}})
	}
	twice := tenant.Eras{{Domain: 1}, {Domain: 1, Branch: 7, After: 100}, {Domain: 1, Branch: 8, After: 300}}
	east, west := twice[:1], twice[:2]
	lost := cloneOf(east, 2, 200)
	for name, c := range map[string]struct {
		from, to               tenant.Eras
		appended, erased, want uint64 // want is 0 if the record is not shared
	}{
		"the last common record":      {west, east, 100, 500, 500},
		"the first one of the other":  {west, east, 101, 500, 0},
		"after a second promotion":    {twice, cloneOf(lost, 3, 400), 150, 500, 0},
		"between two promotions":      {twice, west, 150, 500, 500},
		"a former primary's erasure":  {lost, twice, 50, 150, 101},
		"an erasure in its clone":     {lost, twice, 50, 500, 500},
		"a clone from before an era":  {cloneOf(twice, 3, 50), twice, 50, 500, 500},
		"that clone's own record":     {cloneOf(twice, 3, 50), twice, 350, 500, 0},
		"a clone without eras":        {twice, cloneOf(nil, 3, 200), 150, 500, 500},
		"a record after such a clone": {twice, cloneOf(nil, 3, 200), 201, 500, 0},
	} {
		var got uint64
		for _, row := range c.to.Translate([]*vipkvpb.Change{{Record: &vipkvpb.Record{AppendedVersion: c.appended, Version: c.erased}}}, c.from) {
			got = row.Record.Version
		}
		if got != c.want {
			t.Errorf("%s: got %d, want %d", name, got, c.want)
		}
	}
}

func TestCloneOfLostWritesPartsWithoutEras(t *testing.T) {
	f, ctx := newFixture(t, nil), t.Context()
	id, _, _ := f.newPrimary(t)
	bank := must(f.registry.ByID(ctx, id))
	lost := must(f.registry.BeginRestore(ctx, &vipkvpb.BeginRestoreRequest{Name: "bank-lost",
		Origin: &vipkvpb.TenantOrigin{Kind: "clone", At: 200, LostAfter: 100, DomainIds: []uint64{bank.Keys.DomainId}}}))
	second := &internalpb.TenantRecord{
		Origin: &vipkvpb.TenantOrigin{Kind: "clone", At: 300, DomainIds: []uint64{lost.Keys.DomainId, bank.Keys.DomainId}}}
	if at, err := f.registry.PartedAt(ctx, bank, second); err != nil || at != 100 {
		t.Errorf("got %d, %v", at, err)
	}
}

func TestEraOfAnImportKeepsItsStart(t *testing.T) {
	f, ctx := newFixture(t, nil), t.Context()
	begun := must(f.registry.BeginRestore(ctx, &vipkvpb.BeginRestoreRequest{Name: "bank", Origin: &vipkvpb.TenantOrigin{Kind: "import", At: 100}}))
	record := must(f.registry.FinishRestore(ctx, "bank", proto.TenantID(begun.Id), 200, nil))
	record.HistoryFrom = 900 // as in a replacement
	if eras := tenant.ErasOf(record); len(eras) != 1 || eras[0].After != 200 {
		t.Errorf("got %v", eras)
	}
}

// Tenant 2 is a clone of tenant 1, and takes its place from 400 to 600.
func TestErasBackdate(t *testing.T) {
	swaps := []*vipkvpb.Succession{{At: 400, PredecessorDomain: 1, SuccessorDomain: 2}, {At: 600, PredecessorDomain: 2, SuccessorDomain: 1}}
	third := tenant.Eras{{Domain: 1}, {Domain: 2, After: 100}, {Domain: 3, After: 300}}
	first, second := third[:1], third[:2]
	for name, c := range map[string]struct {
		from, to               tenant.Eras
		appended, erased, want uint64
	}{
		"repeated by the replacement":   {second, third, 50, 390, 100},
		"a record of the clone":         {second, third, 150, 390, 150},
		"a later clone of the original": {second, tenant.Eras{{Domain: 1}, {Domain: 4, After: 200}}, 50, 390, 200},
		"such a clone without eras":     {second, tenant.Eras{{Domain: 4, After: 200}}, 50, 390, 200},
		"the original never erased it":  {second, first, 50, 390, 390},
		"while the original served":     {first, third, 50, 350, 350},
		"while the clone served":        {second, third, 50, 500, 500},
		"repeated by the way back":      {first, first, 50, 590, 400},
	} {
		rec := &vipkvpb.Record{State: vipkvpb.RecordState_RECORD_REDACTED, AppendedVersion: c.appended, Version: c.erased}
		if c.to.Backdate([]*vipkvpb.Change{{}, {Record: rec}}, c.from, swaps); rec.Version != c.want {
			t.Errorf("%s: got %d, want %d", name, rec.Version, c.want)
		}
	}
}
