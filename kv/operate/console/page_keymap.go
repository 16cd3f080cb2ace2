package console

import (
	"bytes"
	"cmp"
	"context"
	"encoding/hex"
	"maps"
	"math"
	"slices"

	"github.com/vipkv/vipkv/kv/activity/keymap"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/proto/wait"
)

// heatRowsMax is about how many rows the map has at most, and heatTenantsMax how many tenants have rows of their own.
const heatRowsMax, heatTenantsMax = 32, 12

// heatColumnsMin is how many columns the map has at least. Beyond that, it leaves out the time before the first load.
const heatColumnsMin = 30

// measure is what the colours of the map show.
type measure struct {
	name, unit, note string
	of               func(*vipkvpb.KeyLoad) float64
}

func measures() []measure {
	return []measure{
		{"load", "", "Load counts small puts a second.", (*vipkvpb.KeyLoad).GetLoad},
		{"reads", "1/s", "Reads a second.", (*vipkvpb.KeyLoad).GetReads},
		{"writes", "1/s", "Writes a second.", (*vipkvpb.KeyLoad).GetWrites},
		{"bytes", "bytes/s", "Bytes read and written.", (*vipkvpb.KeyLoad).GetBytes},
	}
}

func (s *source) keyMapPart(ctx context.Context, q query) []widget {
	scales := keymap.Scales()
	scale := scales[max(0, slices.IndexFunc(scales, func(s keymap.Scale) bool { return s.Keep == q.window }))]
	var resp *vipkvpb.KeyMapResponse
	var err error
	var tenants tenantList // if it cannot be read, the map shows ids and no keys
	wait.All(wait.Real{}, func() { resp, err = s.keyMap(ctx, scale) }, func() { tenants, _ = s.tenants(ctx) })
	w := widget{Title: "Load by keys and time", Error: failure(err), Empty: "No tenant had load in this time. New load appears within half a minute."}
	m := measures()[max(0, slices.IndexFunc(measures(), func(m measure) bool { return m.name == q.Get("show") }))]
	for _, each := range measures() {
		w.Tabs = append(w.Tabs, choice{each.name, q.with("show", each.name), each.name == m.name})
	}
	resp = withoutDeleted(resp, tenants)
	if zoom, err := hex.DecodeString(q.Get("zoom")); err == nil && len(zoom) >= keys.TenantLength {
		for _, c := range resp.Columns {
			c.Keys = slices.DeleteFunc(c.Keys, func(k *vipkvpb.KeyLoad) bool { return mixed(k) || !bytes.HasPrefix(k.First, zoom) })
		}
		w.Chips = []choice{{Text: "all tenants", Link: q.with("zoom", "")}, {tenants.names.key(zoom), q.with("zoom", q.Get("zoom")), true}}
	}
	w.Note, w.Heat = m.note+" Estimated from samples. Click a name to zoom in.", newHeat(resp, scale, tenants.names, m, q)
	return []widget{w, {Title: "Hottest keys", Error: w.Error, Empty: w.Empty, Table: hottest(w.Heat, m)}}
}

func hottest(h *heat, m measure) *table {
	format := amount
	if m.name == "bytes" {
		format = func(v float64) string { return size(v) + "/s" }
	}
	sums, peaks, total := make([]float64, len(h.Rows)), make([]float64, len(h.Rows)), 0.0
	for i, row := range h.Rows {
		for _, v := range row.Values {
			if known(v) {
				sums[i], peaks[i], total = sums[i]+v, max(peaks[i], v), total+v
			}
		}
	}
	t := newTable("Tenant", "Keys", ">Share of the "+m.name, ">Latest", ">Peak")
	for i, row := range h.Rows {
		t.add(tenantCell(row.tenant, row.Group.Text), keyCell(row.Label), bar(sums[i]/total, 1, percent),
			number(row.Values.latest(), format), number(peaks[i], format))
	}
	slices.SortStableFunc(t.Rows, func(a, b []cell) int { return cmp.Compare(b[2].Share, a[2].Share) })
	return t
}

// withoutDeleted hides the keys of tenants that were deleted after the console had read their columns.
func withoutDeleted(resp *vipkvpb.KeyMapResponse, tenants tenantList) *vipkvpb.KeyMapResponse {
	deleting := proto.Word(vipkvpb.TenantPhase_TENANT_PHASE_DELETING)
	exists := func(t proto.TenantID) bool {
		return tenants.names[uint32(t)] != "" && tenants.states[uint32(t)] != deleting
	}
	out := &vipkvpb.KeyMapResponse{NowMs: resp.GetNowMs()}
	for _, c := range resp.GetColumns() {
		out.Columns = append(out.Columns, keymap.HideDeleted(c, exists))
	}
	return out
}

// zoomOf returns the parameter that narrows the map to a tenant.
func zoomOf(t proto.TenantID) string { return hex.EncodeToString(keys.TenantPrefix(t)) }

// mixed reports whether an entry may have the load of several tenants.
func mixed(k *vipkvpb.KeyLoad) bool {
	return k.PrefixLength < keys.TenantLength || k.Last != nil && keys.TenantOf(k.Last) != keys.TenantOf(k.First)
}

// chooseRows returns the rows of the busiest tenants, in the order of their keys. A row never spans two tenants. Each
// tenant gets two rows, and of the others as many as its share of the load.
func chooseRows(entries []*vipkvpb.KeyLoad) (rows []*vipkvpb.KeyLoad) {
	byTenant, loads, total := map[proto.TenantID][]*vipkvpb.KeyLoad{}, map[proto.TenantID]float64{}, 0.0
	for _, k := range entries {
		if t := keys.TenantOf(k.First); !mixed(k) && k.Load > 0 {
			byTenant[t], loads[t], total = append(byTenant[t], k), loads[t]+k.Load, total+k.Load
		}
	}
	busiest := slices.SortedFunc(maps.Keys(loads), func(a, b proto.TenantID) int { return cmp.Or(cmp.Compare(loads[b], loads[a]), cmp.Compare(a, b)) })
	busiest = busiest[:min(len(busiest), heatTenantsMax)]
	spare := float64(heatRowsMax - 2*len(busiest))
	for _, t := range slices.Sorted(slices.Values(busiest)) {
		rows = append(rows, keymap.Fold(byTenant[t], max(2+int(spare*loads[t]/total), heatRowsMax/len(busiest)))...)
	}
	return rows
}

// newHeat chooses rows for all columns together, so that a row means the same keys at all times. A last row has the
// load of all tenants without a row of their own. A step of time without a column is a gap.
func newHeat(resp *vipkvpb.KeyMapResponse, scale keymap.Scale, tenants names, m measure, q query) *heat {
	var entries []*vipkvpb.KeyLoad
	step, columns := scale.Step.Milliseconds(), int(scale.Keep/scale.Step)
	lastMs := resp.GetNowMs()/step*step - step // the present step counts once it has a column
	for _, c := range resp.GetColumns() {
		entries, lastMs = append(entries, c.Keys...), max(lastMs, c.StartMs)
	}
	if c := resp.GetColumns(); len(c) > 0 {
		columns = min(columns, max(heatColumnsMin, int((lastMs-c[0].StartMs)/step)+1))
	}
	h := &heat{StartMs: lastMs - int64(columns-1)*step, StepMs: step, Unit: m.unit}
	rows := chooseRows(entries)
	for _, r := range rows {
		t := keys.TenantOf(r.First)
		row := heatRow{tenant: uint32(t), Label: rowLabel(r), Values: unknownPoints(columns),
			Group: choice{Text: tenants.of(uint32(t)), Link: q.with("zoom", zoomOf(t))}}
		if r.Last == nil {
			row.Link = q.with("zoom", hex.EncodeToString(r.First[:min(len(r.First), int(r.PrefixLength))]))
		}
		h.Rows = append(h.Rows, row)
	}
	h.Rows = append(h.Rows, heatRow{Group: choice{Text: "others"}, Label: "light or unsampled load", Values: unknownPoints(columns)})
	hasOthers := false
	for _, c := range resp.GetColumns() {
		at := (c.StartMs - h.StartMs) / step
		if c.StartMs < h.StartMs {
			continue
		}
		for _, row := range h.Rows {
			row.Values[at] = 0
		}
		for _, k := range c.Keys {
			row, found := slices.BinarySearchFunc(rows, k, keymap.Compare)
			if !found {
				row--
			}
			if row < 0 || mixed(k) || keys.TenantOf(rows[row].First) != keys.TenantOf(k.First) {
				row, hasOthers = len(rows), true
			}
			if h.Rows[row].Values[at] += m.of(k); m.name != "load" && k.Reads+k.Writes == 0 { // recorded by an older release
				h.Rows[row].Values[at] = math.NaN()
			}
		}
	}
	if !hasOthers {
		h.Rows = h.Rows[:len(rows)]
	}
	return h
}

// rowLabel describes the keys of an entry within their tenant.
func rowLabel(k *vipkvpb.KeyLoad) string {
	kind, name := splitKey(k.First)
	lastKind, last := splitKey(k.Last)
	switch {
	case kind == inboxesKind && k.Last == nil:
		return "users' inboxes"
	case kind == inboxesKind || lastKind == inboxesKind:
		return "users' inboxes and more"
	case k.Last != nil && kind != lastKind:
		return "various keys and streams"
	case k.Last != nil && name == "":
		return "various " + kind + "s up to " + last + "…"
	case k.Last != nil:
		return kind + "s " + name + "… to " + last + "…"
	case name == "":
		return "various " + kind + "s"
	case int(k.PrefixLength) < len(k.First):
		return kind + "s from " + name
	case kind == "stream" && k.First[len(k.First)-1] <= 1: // the end of its name
		return "stream " + name
	case kind == "stream":
		return "streams " + name + "…"
	}
	return name + "…"
}
