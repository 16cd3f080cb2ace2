package console

import (
	"context"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/vipkv/vipkv/kv/activity/keymap"
	"github.com/vipkv/vipkv/kv/backup/archive"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/problem"
	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

func TestAgesOutlastThePlacementDriver(t *testing.T) {
	down := problem.New(problem.NodeDown, 3, "")
	down.AgeMs = 88_000
	h := health{status: &vipkvpb.StatusResponse{PlacementLeaderNode: 1}, problems: []*vipkvpb.Problem{down}, members: 3}
	h.dateOutages(100_000)
	for nowMs := int64(102_000); nowMs <= 110_000; nowMs += 2000 {
		h.err = context.DeadlineExceeded
		h.problems = []*vipkvpb.Problem{problem.New(problem.NoAnswer, 0, ""), problem.New(problem.NodeCutOff, 2, ""), problem.New(problem.NodeCutOff, 3, "")}
		h.dateOutages(nowMs)
	}
	if ages := []int64{h.problems[0].AgeMs, h.problems[1].AgeMs, h.problems[2].AgeMs}; !slices.Equal(ages, []int64{8000, 8000, 98_000}) {
		t.Errorf("ages: %v", ages)
	}
	if v := h.verdict(); v.Word != "No quorum" || !strings.HasPrefix(v.Sentence, "2 of 3 nodes") {
		t.Errorf("the verdict: %+v", v)
	}
}

func TestTilesDoNotCallAnOutageQuiet(t *testing.T) {
	nan := math.NaN()
	for _, c := range []struct {
		outage          bool
		errors, waiting float64
		want            string
	}{
		{false, 0, 0, "no errors; no calls now"},
		{false, nan, nan, "; "},
		{true, 0, 12, "12 waiting, 0 fail; no call has ended"},
		{true, 0, 0, "calls wait or fail; no call has ended"},
	} {
		var calls, latency tile
		fillTraffic(newFigures(&vipkvpb.GetFiguresResponse{Series: []*vipkvpb.FigureSeries{
			{Name: "errors", Values: []float64{c.errors}}, {Name: "in_progress", Values: []float64{c.waiting}}}}, nil), c.outage, &calls, &latency)
		if got := calls.Sub + "; " + latency.Sub; got != c.want || calls.Value != unknown {
			t.Errorf("%+v: %q, and %s calls", c, got, calls.Value)
		}
	}
}

func TestAllPartsOfAPageSeeOneHealth(t *testing.T) {
	cached := &entry{value: health{members: 3}, expires: time.Now().Add(time.Hour)}
	s := &source{cache: cache{entries: map[string]*entry{"health": cached}}}
	page := s.withOneHealth(t.Context())
	first := s.health(page)
	cached.value = health{members: 5}
	if same, next := s.health(page), s.health(s.withOneHealth(t.Context())); first.members != 3 || same.members != 3 || next.members != 5 {
		t.Errorf("one page saw %d and %d members, and the next %d", first.members, same.members, next.members)
	}
}

func TestChartsMarkWhenANodeWasDown(t *testing.T) {
	nan := math.NaN()
	f := figures{GetFiguresResponse: &vipkvpb.GetFiguresResponse{StepMs: 1, Points: 6, Silent: []*vipkvpb.SilentNode{{NodeId: 3}},
		Series: []*vipkvpb.FigureSeries{
			{Name: "calls", NodeId: 1, Values: []float64{nan, 1, nan, nan, 1, nan}}, // it has joined, restarted, and is a step late
			{Name: "calls", NodeId: 2, Values: []float64{1, 1, 1, 1, 1, 1}}, {Name: "uptime", NodeId: 2, Values: []float64{50, 55, 2, 7, 12, 17}},
			{Name: "calls", NodeId: 3, Values: []float64{1, 1, 1, nan, nan, nan}}}}}
	if got := fmt.Sprint(f.gaps()); got != "[{2 5 no figures from node 1} {2 3 no figures from node 2} {3 6 no figures from node 3}]" {
		t.Errorf("gaps: %s", got)
	}
	f.err, f.nowMs = context.DeadlineExceeded, 9
	c := f.byNode("", "", "", "calls").Chart
	if values := c.Lines[1].Values; len(values) != 9 || known(values.latest()) || c.Gaps[3] != (gap{6, 9, "the cluster does not answer"}) {
		t.Errorf("without an answer: %+v", c)
	}
}

func TestAnErrorOfManyWidgetsIsShownOnce(t *testing.T) {
	shared := failure(nil, &vipkvpb.SilentNode{NodeId: 3})
	p := page{Widgets: []widget{{Error: shared}, {Error: shared}, {Error: failure(context.DeadlineExceeded)}, {}}}
	if p.liftErrors(); len(p.Notices) != 1 || p.Widgets[1].Error != "" || p.Widgets[1].Stale || p.Widgets[2].Error == "" || !p.Widgets[2].Stale {
		t.Errorf("page: %+v", p)
	}
}

func TestANodeWithoutAQuorumDoesNotRefuse(t *testing.T) {
	err := fmt.Errorf("scan: %w", rpcerr.Throttled("credentials cannot be checked now", 0))
	if w := dataWidget(widget{}, err); !w.Keep || w.Error != failure(context.DeadlineExceeded) {
		t.Errorf("widget: %+v", w)
	}
}

func TestTheRemedyForAQuotaNamesItsTenant(t *testing.T) {
	for text, want := range map[string]string{
		"tenant acme uses 93 % of its quota of 500 request units a second":                 "vipkv tenant quota set acme --units 1000",
		"tenant a.b uses 120 % of its storage quota of 1GiB, and can only read and delete": "vipkv tenant quota set a.b --storage 2GiB",
		"the replicas of range 7 could not all be compared":                                "vipkv doctor",
	} {
		if got := warningView(text).Command; got != want {
			t.Errorf("%s: %s", text, got)
		}
	}
}

func TestNoRowOfTheMapHasAnotherTenantsLoad(t *testing.T) {
	column := &vipkvpb.KeyMapColumn{StartMs: 990_000, Keys: []*vipkvpb.KeyLoad{{First: keys.TenantPrefix(1), Load: 1000}}} // without samples
	for tenant := range proto.TenantID(20) {
		for i := range 10 {
			key := keys.Plain(tenant+1, fmt.Append(nil, i, "/"))
			column.Keys = append(column.Keys, &vipkvpb.KeyLoad{First: key, PrefixLength: uint32(len(key)), Load: float64(tenant + 1)})
		}
	}
	h := newHeat(&vipkvpb.KeyMapResponse{NowMs: 1_000_001, Columns: []*vipkvpb.KeyMapColumn{column}}, keymap.Scales()[0], nil, measures()[0], query{})
	loads := map[uint32]float64{}
	for _, row := range h.Rows {
		loads[row.tenant] += row.Values.latest()
	}
	for tenant, load := range loads {
		if tenant != 0 && load != float64(10*tenant) || tenant == 0 && load != 1360 || len(h.Rows) > heatRowsMax+1 {
			t.Errorf("tenant %d has a load of %v, in a map of %d rows", tenant, load, len(h.Rows))
		}
	}
}

func TestATenantIsCoveredOnlyByARunThatHadIt(t *testing.T) {
	at := func(ms int64) proto.Timestamp { return proto.MakeTimestamp(ms, 0) }
	c := coverage{jobs: &vipkvpb.ListBackupsResponse{Jobs: []*vipkvpb.BackupJob{
		{Name: "far", Destination: "s3://b", Tenants: []string{"old", "new", "failed", "swapped"}, LastRunMs: 500, RestorableMs: 300,
			Failed: []*vipkvpb.BackupFailure{{Id: 3}}, FailedCount: 1},
		{Name: "near", Destination: "dir:/b", Tenants: []string{"listed", "pruned"}, LastRunMs: 500}}},
		catalogs: map[string]catalog{"dir:/b": {9: {windows: []archive.Window{{First: at(10), Last: at(20)}, {First: at(200), Last: at(500)}}}}}}
	for want, tenant := range map[string]*vipkvpb.Tenant{
		"old: backed up to 500":                   {CreatedMs: 100},
		"new: no backup yet to 0":                 {CreatedMs: 600},
		"failed: left out of the last run to 300": {Id: 3, CreatedMs: 100},
		"swapped: no backup yet to 0":             {CreatedMs: 100, Successions: []*vipkvpb.Succession{{At: uint64(at(600))}}},
		"other: in no job to 0":                   {CreatedMs: 100},
		"listed: backed up to 500":                {DomainId: 9},
		"pruned: no backup yet to 0":              {DomainId: 8},
	} {
		tenant.Name, _, _ = strings.Cut(want, ":")
		b := c.of(tenant)
		if got := fmt.Sprintf("%s: %s to %d", tenant.Name, b.state.Text, b.toMs); got != want || tenant.DomainId == 9 && *b.from.Value != 200 {
			t.Errorf("%s, from %+v; want %s", got, b.from, want)
		}
	}
}

func TestSizesOfSettingsHaveUnits(t *testing.T) {
	if got := withUnit("cache-bytes", "1053064021") + withUnit("split-bytes", " 128MiB") + withUnit("requests-max", " 4096"); got != "1,004 MiB 128MiB 4096" {
		t.Error(got)
	}
}
