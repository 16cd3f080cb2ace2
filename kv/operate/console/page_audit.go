package console

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/vipkv/vipkv/kv/activity/audit"
	"github.com/vipkv/vipkv/proto/act"
)

// auditInterval is how long a list of audit records lasts. To find a rare one, a node reads all records of its time.
const auditInterval = 10 * time.Second

func (s *source) auditPart(ctx context.Context, q query) []widget {
	filter, kind := audit.Filter{Tenant: q.Get("name"), Limit: rowsMax}, q.Get("kind")
	if filter.Kinds = []string{kind}; !slices.Contains(act.Kinds(), act.Kind(kind)) {
		filter.Kinds, kind = []string{string(act.Admin), string(act.Denial)}, ""
	}
	tenants, _ := s.tenants(ctx) // without it, names are no links
	if id := tenants.ids[filter.Tenant]; id != 0 {
		filter.TenantIDs = []uint32{id}
	}
	records, err := fetch(ctx, &s.cache, fmt.Sprint("audit ", q.window, filter), every(auditInterval,
		func(ctx context.Context) ([]audit.Record, error) {
			filter.Since = time.Now().Add(-q.window)
			return audit.List(ctx, s.admin, filter)
		}))
	t := newTable("Time", "Act", "Outcome", "Tenant", "Caller", "Node", "Details")
	for _, r := range slices.Backward(records) {
		outcome, tenant, what := badge(r.Outcome, bad), tenants.cell(r.Tenant), text(r.Act)
		switch r.Outcome {
		case act.OK:
			outcome.Tone = good
		case act.Started:
			outcome.Tone = warn
		case "":
			outcome = cell{}
		}
		if name := tenants.names[r.TenantID]; name != "" && r.Tenant == "" {
			tenant = tenantCell(r.TenantID, name)
		}
		if len(r.Tenants) > 0 {
			tenant = text(counted(len(r.Tenants), "tenant"))
		}
		if r.Repeats > 0 {
			what.Sub = counted(int(r.Repeats), "repeat")
		}
		caller := cell{Text: strings.TrimSpace(r.Role + " " + r.Credential), Style: "key", Sub: r.From}
		t.add(timeCell(r.Time.UnixMilli()), what, outcome, tenant, caller, nodeCell(r.Node), prose(labels(r.Details)))
	}
	w := widget{Title: "Newest records", Note: fmt.Sprintf("At most %d.", rowsMax), Error: failure(err), Table: t,
		Empty: "There is no such record in this time.", Chips: tenantChips(q), Tabs: []choice{{"admin and denial", q.with("kind", ""), kind == ""}}}
	for _, k := range act.Kinds() {
		w.Tabs = append(w.Tabs, choice{string(k), q.with("kind", string(k)), string(k) == kind})
	}
	return []widget{w, commandsWidget(0, command{"Check that no record is missing or changed", "vipkv audit verify"},
		command{"Save all records", "vipkv audit export audit.jsonl"})}
}
