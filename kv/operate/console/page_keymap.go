package console

import (
	"cmp"
	"context"
	"slices"

	"github.com/vipkv/vipkv/kv/activity/keymap"
	"github.com/vipkv/vipkv/proto"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/proto/wait"
)

// heatRowsMax is how many rows the map has at most. Each is high enough for its label.
const heatRowsMax = 32

// heatColumnsMin is how many columns the map has at least. Beyond that, it leaves out the time before the first load.
const heatColumnsMin = 30

func (s *source) keyMapPart(ctx context.Context, q query) []widget {
	scales := keymap.Scales()
	scale := scales[max(0, slices.IndexFunc(scales, func(s keymap.Scale) bool { return s.Keep == q.window }))]
	var resp *vipkvpb.KeyMapResponse
	var err error
	var tenants tenantList // if it cannot be read, the map shows ids and no keys
	wait.All(wait.Real{}, func() { resp, err = s.keyMap(ctx, scale) }, func() { tenants, _ = s.tenants(ctx) })
	h := newHeat(withoutDeleted(resp, tenants), scale, tenants.names)

	sums, total := make([]float64, len(h.Rows)), 0.0
	for i, row := range h.Rows {
		for _, v := range row.Values {
			sums[i], total = sums[i]+v, total+v
		}
	}
	t := newTable("Keys", ">Share of the load", ">Latest", ">Peak")
	for i, row := range h.Rows {
		t.add(keyCell(row.Label), bar(sums[i]/total, 1, percent), number(row.Values.latest(), amount),
			number(slices.Max(row.Values), amount))
	}
	slices.SortStableFunc(t.Rows, func(a, b []cell) int { return cmp.Compare(b[1].Share, a[1].Share) })
	const idle = "No tenant had load in this time. New load appears within half a minute."
	return []widget{
		{Title: "Load by keys and time", Note: "Load counts small puts a second. It is estimated from samples.",
			Error: failure(err), Empty: idle, Heat: h},
		{Title: "Hottest keys", Empty: idle, Table: t},
	}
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

// newHeat chooses rows for all columns together, so that a row means the same keys at all times.
func newHeat(resp *vipkvpb.KeyMapResponse, scale keymap.Scale, tenants names) *heat {
	var entries []*vipkvpb.KeyLoad
	step, columns := scale.Step.Milliseconds(), int(scale.Keep/scale.Step)
	lastMs := resp.GetNowMs()/step*step - step // the present step counts once it has a column
	for _, c := range resp.GetColumns() {
		entries, lastMs = append(entries, c.Keys...), max(lastMs, c.StartMs)
	}
	if c := resp.GetColumns(); len(c) > 0 {
		columns = min(columns, max(heatColumnsMin, int((lastMs-c[0].StartMs)/step)+1))
	}
	h := &heat{StartMs: lastMs - int64(columns-1)*step, StepMs: step}
	rows := keymap.Fold(entries, heatRowsMax)
	for _, r := range rows {
		h.Rows = append(h.Rows, heatRow{Label: tenants.span(r), Values: make(points, columns)})
	}
	for _, c := range resp.GetColumns() {
		if c.StartMs < h.StartMs {
			continue
		}
		for _, k := range c.Keys {
			row, found := slices.BinarySearchFunc(rows, k, keymap.Compare)
			if !found {
				row--
			}
			h.Rows[row].Values[(c.StartMs-h.StartMs)/step] += k.Load
		}
	}
	return h
}

// span describes the keys of an entry.
func (n names) span(k *vipkvpb.KeyLoad) string {
	switch {
	case k.Last != nil:
		return n.key(k.First) + " to " + n.key(k.Last)
	case int(k.PrefixLength) < len(k.First):
		return n.key(k.First) + " onwards"
	}
	return n.key(k.First) + "*"
}
