package tenant_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/vipkv/vipkv/kv/tenant"
	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// newPrimary creates a primary, and returns the function that makes it a standby.
func (f *fixture) newPrimary(t *testing.T) (id proto.TenantID, c tenant.Credential, yield func() error) {
	ctx := t.Context()
	record, c, err := f.registry.Create(ctx, "bank")
	if err == nil {
		err = f.registry.ChangePairs(ctx, []*internalpb.PairRecord{{Tenant: record.Id, Name: "bank", Domain: record.Keys.DomainId}},
			func(p *internalpb.PairRecord) { p.Role, p.Generation = vipkvpb.PairRole_PAIR_ROLE_PRIMARY, 1 })
	}
	return proto.TenantID(must(record, err).Id), c, func() error {
		return f.registry.ChangePairs(ctx, must(f.registry.Pairs(ctx)), func(p *internalpb.PairRecord) { p.Role = vipkvpb.PairRole_PAIR_ROLE_STANDBY })
	}
}

// The new primary would not know of a revocation that succeeded after the switch.
func TestRevocationDoesNotSlipPastASwitch(t *testing.T) {
	f := newFixture(t, nil)
	id, c, yield := f.newPrimary(t)
	admin := must(f.registry.BootstrapAdmin(t.Context()))
	f.kv.Before = func(_ context.Context, method, _ string) error {
		if method != "Commit" {
			return nil
		}
		f.kv.Before = nil
		return yield()
	}
	if err := f.registry.RevokeCredential(t.Context(), id, c.KeyID(), admin.KeyID()); err == nil || !strings.Contains(err.Error(), "not the primary") {
		t.Errorf("got %v", err)
	}
}

// A superseded copy has records of its own from after the histories have parted, whose numbers the peer has used too.
func TestBranchBeginsWhereTheHistoriesPart(t *testing.T) {
	f, ctx := newFixture(t, nil), t.Context()
	id, _, yield := f.newPrimary(t)
	err := errors.Join(yield(), f.registry.ChangePairs(ctx, must(f.registry.Pairs(ctx)), func(p *internalpb.PairRecord) {
		p.Role, p.Origin, p.At, p.Since = vipkvpb.PairRole_PAIR_ROLE_PRIMARY, []byte("new"), 100, 900
	}))
	if b := must(f.registry.ByID(ctx, id)).Branch; err != nil || b.GetAt() != 101 {
		t.Errorf("got %v, %v", b, err)
	}

	// A call may be pending across the next branch too, however late that is. A repeated BranchAll changes nothing.
	began := f.now.Add(time.Hour).UnixMilli()
	for range 2 {
		f.now = f.now.Add(time.Hour)
		err = f.registry.BranchAll(ctx, [16]byte{7: 7}, 5000)
		if b := must(f.registry.ByID(ctx, id)).Branch; err != nil || b.Id != 7 || b.At != 101 || b.BeganMs != began || b.Promoted {
			t.Errorf("after a recovery: %v, %v", b, err)
		}
	}
}

func TestLateRecordsReviveNoCredential(t *testing.T) {
	f, ctx := newFixture(t, nil), t.Context()
	id, _, yield := f.newPrimary(t)
	older, newer := must(f.registry.RecordsFor(ctx, id)), must(f.registry.RecordsFor(ctx, id))
	older.Mark, newer.Mark, newer.Access = &internalpb.CopyMark{At: 1}, &internalpb.CopyMark{At: 2}, nil
	if err := yield(); err != nil {
		t.Fatal(err)
	}
	for _, records := range []*internalpb.CopiedRecords{newer, older} {
		err := f.registry.AdoptRecords(ctx, must(f.registry.Pairs(ctx))[0], records)
		if left := must(f.registry.Credentials(ctx, id)); err != nil || len(left) > 0 {
			t.Errorf("after the records of %d: %v, %v", records.Mark.At, left, err)
		}
	}
}
