package restore

import (
	"fmt"
	"strings"
	"testing"

	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

func TestSettingsAreThoseOfTheMoment(t *testing.T) {
	const active, suspended = vipkvpb.TenantPhase_TENANT_PHASE_ACTIVE, vipkvpb.TenantPhase_TENANT_PHASE_SUSPENDED
	type record = internalpb.TenantRecord
	describe := func(r *record) *internalpb.TenantDescription {
		r.Id = 1
		return &internalpb.TenantDescription{Record: r, Roles: []*vipkvpb.Role{{Name: "of-" + r.Name}}}
	}
	before := describe(&record{Name: "acme", Phase: active, KeepMs: 30})
	shortened := &record{Name: "acme", Phase: active, KeepMs: 1,
		Past: []*internalpb.PastSettings{{Until: 10, Phase: active, KeepMs: 30}, {Until: 20, Phase: active, KeepMs: 5}}}
	replaced := &record{Name: "copy", Phase: suspended, KeepMs: 30,
		Past:        []*internalpb.PastSettings{{Until: 10, Phase: active, KeepMs: 30}},
		Successions: []*vipkvpb.Succession{{At: 20, PredecessorId: 1, SuccessorId: 2, Name: "acme", OtherName: "copy"}}}
	for _, c := range []struct {
		at    uint64
		after *record
		want  string
	}{
		{9, shortened, "acme active 30 of-acme"},
		{10, shortened, "acme active 5 of-acme"},
		{20, shortened, "acme active 1 of-acme"},
		{9, replaced, "acme active 30 of-acme"},
		{20, replaced, "copy suspended 30 of-copy"},
		// Backups of 0.3.0:
		{9, &record{Name: "acme", Phase: suspended, KeepMs: 1}, "acme suspended 30 of-acme"},
		{9, &record{Name: "acme", Phase: active}, "acme active 0 of-acme"},
		{9, &record{Name: "copy", Phase: suspended, KeepMs: 30}, "acme active 30 of-acme"},
	} {
		d := describeAt(c.at, strings.Fields(c.want)[0], before, describe(c.after))
		if got := fmt.Sprint(d.Record.Name, " ", proto.Word(d.Record.Phase), " ", d.Record.KeepMs, " ", d.Roles[0].Name); got != c.want {
			t.Errorf("at %d, before %v: got %s, want %s", c.at, c.after, got, c.want)
		}
	}
}
