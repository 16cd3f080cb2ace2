package console

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/authz"
	"github.com/vipkv/vipkv/proto/input"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/proto/wait"
)

func (s *source) tenantName(ctx context.Context, q query) string { return s.names(ctx).of(q.tenant()) }

func (s *source) tenantPart(ctx context.Context, q query) []widget {
	list, err := s.tenants(ctx)
	name := list.names[q.tenant()]
	if name == "" {
		return missing("State", err, "There is no such tenant. It may have been deleted.")
	}
	one := func(w widget) []widget { return []widget{w} }
	parts := []func() []widget{
		func() []widget {
			use, err := about(ctx, s, "quota", name, s.admin.GetQuota)
			return one(quotaTiles(use, err))
		},
		func() []widget { return one(s.tenantFacts(ctx, name)) },
		func() []widget { return s.tenantChartsPart(ctx, q) },
		func() []widget { return one(s.credentialsWidget(ctx, name)) },
		func() []widget { return one(s.rolesWidget(ctx, name)) },
		func() []widget {
			u, err := s.usage(ctx, name, 24*time.Hour)
			return u.charts(err, ", last 24 hours")
		},
		func() []widget {
			consumers, err := about(ctx, s, "consumers", name, s.admin.TenantConsumers)
			if len(consumers) == 0 {
				return nil
			}
			return one(consumersWidget(consumers, err, false))
		},
		func() []widget {
			return []widget{s.eventsWidget(ctx, "Events", 8, 10, func(e *vipkvpb.ClusterEvent) bool { return e.Tenant == name }),
				commandsWidget(4, command{"Change its quota", "vipkv tenant quota set " + name + " --units 5000 --storage 10GiB"},
					command{"Make a credential, which can also browse its data", "vipkv tenant credential create " + name},
					command{"Define a role", "vipkv tenant role set " + name + " reader --allow read:"},
					command{"Rotate its encryption keys", "vipkv tenant key rotate " + name},
					command{"Refuse all its calls", "vipkv tenant suspend " + name})}
		},
		func() []widget {
			return one(s.rangeView(ctx).widget("Its ranges", "", func(r *vipkvpb.RangeInfo) bool { return hasTenant(r, q.tenant()) }))
		},
	}
	widgets, calls := make([][]widget, len(parts)), []func(){}
	for i, part := range parts {
		calls = append(calls, func() { widgets[i] = part() })
	}
	wait.All(wait.Real{}, calls...)
	return slices.Concat(widgets...)
}

// quotaTiles shows what a tenant uses now, against its quota.
func quotaTiles(use *vipkvpb.TenantUse, err error) widget {
	tiles := []tile{{Label: "Units a second"}, {Label: "Stored"}, {Label: "Calls a second"}, {Label: "Refused a second"}, {Label: "Weight"}}
	for i := range tiles {
		tiles[i].Value, tiles[i].Sub = unknown, "not known now"
	}
	set := func(i int, c cell, otherwise string) {
		tiles[i].Value, tiles[i].Sub, tiles[i].Tone = c.Text, cmp.Or(c.Sub, otherwise), c.Tone
	}
	if err == nil {
		set(0, gauge(use.UnitsPerSecond, float64(use.Quota.GetUnitsPerSecond()), amount), "no limit")
		if use.StoredBytes != nil {
			set(1, gauge(float64(*use.StoredBytes), float64(use.Quota.GetStorageBytes()), size), "no limit")
		} else if limit := use.Quota.GetStorageBytes(); limit > 0 {
			tiles[1].Sub = "of " + size(float64(limit))
		}
		set(2, number(use.RequestsPerSecond, amount), "in the last seconds")
		if set(3, number(use.RefusalsPerSecond, amount), "by the quota"); use.RefusalsPerSecond > 0 {
			tiles[3].Tone = warn
		}
		set(4, number(float64(max(use.Quota.GetWeight(), 1)), whole), "its share of busy nodes")
	}
	return widget{Title: "Quota", Error: failure(err), Tiles: tiles}
}

func (s *source) tenantFacts(ctx context.Context, name string) widget {
	var t *vipkvpb.Tenant
	var placement *vipkvpb.TenantPlacement
	var keys *vipkvpb.TenantKeysInfo
	var c coverage
	var errs [3]error
	wait.All(wait.Real{}, func() { t, errs[0] = about(ctx, s, "record", name, s.admin.GetTenant) },
		func() { placement, errs[1] = about(ctx, s, "placement", name, s.admin.TenantPlacement) },
		func() { keys, errs[2] = about(ctx, s, "keys", name, s.admin.TenantKeys) }, func() { c = s.coverage(ctx) })
	if t == nil {
		return missing("State", errs[0], "There is no such tenant. It may have been deleted.")[0]
	}
	state, created := badge(proto.Word(t.Phase), bad), timeCell(t.CreatedMs)
	if t.Phase == vipkvpb.TenantPhase_TENANT_PHASE_ACTIVE {
		state.Tone = good
	}
	if o := t.Origin; o != nil {
		created.Sub = strings.TrimSuffix(o.Kind+" of "+o.Tenant, " of ")
	}
	var backup, from, to cell
	if c.jobs != nil {
		b := c.of(t)
		backup, from, to = b.state, b.from, timeCell(b.toMs)
		backup.Sub = b.job
	}
	policy, nodes := placementCells(placement)
	return widget{Title: "State", Error: failure(cmp.Or(errs[0], errs[1], errs[2], c.err)), Facts: []fact{
		{"State", state}, {"Created", created}, {"Streams keep records", keepCell(time.Duration(t.KeepMs) * time.Millisecond)},
		{"Placement", policy}, {"On nodes", nodes}, {"Encryption key", keysCell(keys)},
		{"Backup", backup}, {"Restorable from", from}, {"Last backup", to},
		{"More", cell{Parts: []cell{{Text: "report", Link: link("report", "tenant", fmt.Sprint(t.Id))},
			{Text: "usage", Link: link("usage", "name", name)}, {Text: "audit log", Link: link("audit", "name", name)},
			{Text: "heat map", Link: link("keymap", "zoom", zoomOf(proto.TenantID(t.Id)))}}}},
	}}
}

func keepCell(keep time.Duration) cell {
	if keep == 0 {
		return text("for ever")
	}
	return text("for " + input.FormatDuration(keep))
}

func placementCells(p *vipkvpb.TenantPlacement) (policy, nodes cell) {
	if p == nil {
		return policy, nodes
	}
	policy = prose(counted(int(cmp.Or(p.Policy.GetReplicas(), 3)), "replica"))
	if require := labels(p.Policy.GetRequire()); require != "" {
		policy.Text += " on " + require
	}
	if leaders := labels(p.Policy.GetLeaders()); leaders != "" {
		policy.Text += ", leaders on " + leaders
	}
	policy.Sub = strings.Join(append([]string{fmt.Sprintf("%d of %s placed", p.RangesPlaced, counted(int(p.Ranges), "range"))}, p.Missing...), "; ")
	for _, id := range p.Nodes {
		nodes.Parts = append(nodes.Parts, nodeCell(id))
	}
	return policy, nodes
}

func keysCell(keys *vipkvpb.TenantKeysInfo) (c cell) {
	for _, k := range keys.GetDataKeys() {
		if k.Active {
			c = cell{Text: fmt.Sprintf("key %d in %s", k.Id, k.KeyService), Style: "prose", Sub: age(max(0, time.Now().UnixMilli()-k.CreatedMs)) + " old"}
		}
	}
	if r := keys.GetRotation(); r != nil {
		c.Sub = strings.TrimSuffix("rotation: "+proto.Word(r.Phase)+"; "+r.Problem, "; ")
	}
	return c
}

func (s *source) credentialsWidget(ctx context.Context, name string) widget {
	all, err := about(ctx, s, "credentials", name, func(ctx context.Context, name string) ([]*vipkvpb.Credential, error) {
		return s.admin.ListCredentials(ctx, client.Owner{Tenant: name})
	})
	t := &table{Columns: []string{"Id", "Label", "Role", "Created", "Expires"}, Brief: len(all) <= briefRows}
	for _, c := range all[:min(len(all), rowsMax)] {
		t.add(keyCell(c.Id), prose(c.Label), text(cmp.Or(c.Role, "all rights")), timeCell(c.CreatedMs), credentialExpiryCell(c))
	}
	return widget{Title: "Credentials", Note: firstOf(len(t.Rows), len(all)), Width: 8, Error: failure(err), Empty: "It has no credential.", Table: t}
}

// credentialExpiryCell marks a credential that is still in use near its expiry.
func credentialExpiryCell(c *vipkvpb.Credential) cell {
	expires := expiryCell(c.ExpiresMs)
	if c.NeedsReplacement {
		expires.Tone, expires.Sub = warn, "in use: replace it"
	}
	return expires
}

// firstOf returns the note for a table that is cut short, or "".
func firstOf(shown, all int) string {
	if shown == all {
		return ""
	}
	return fmt.Sprintf("The first %d of %s.", shown, whole(float64(all)))
}

func expiryCell(ms int64) cell {
	if ms == 0 {
		return cell{Text: "never", Style: "none"}
	}
	return timeCell(ms)
}

func (s *source) rolesWidget(ctx context.Context, name string) widget {
	roles, err := about(ctx, s, "roles", name, s.admin.ListRoles)
	t := &table{Columns: []string{"Role", "Allows", "Denies"}, Brief: len(roles) <= briefRows}
	grants := func(all []*vipkvpb.Grant) (c cell) {
		for _, g := range all {
			c.Parts = append(c.Parts, text(authz.ActionName(g.Action)+":"+printable(g.Prefix)))
		}
		return c
	}
	for _, r := range roles {
		t.add(text(r.Name), grants(r.Allow), grants(r.Deny))
	}
	return widget{Title: "Roles", Width: 4, Error: failure(err), Empty: "It has no role.", Table: t}
}
