package console

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/vipkv/vipkv/kv/activity/keymap"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/locality"
	"github.com/vipkv/vipkv/proto/problem"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

func TestOnlyTheLinkOpensTheConsole(t *testing.T) {
	c := &Console{secret: "secret", ticket: "ticket"}
	for _, r := range []struct {
		method, url string
		want        int
	}{
		{"GET", "http://127.0.0.1:1/secret/", http.StatusOK},
		{"GET", "http://localhost/secret/main.js", http.StatusOK},
		{"GET", "http://[::1]:1/secret", http.StatusSeeOther},
		{"GET", "http://127.0.0.1:1/secret/pages/none", http.StatusNotFound},
		{"GET", "http://127.0.0.1:1/", http.StatusForbidden},
		{"GET", "http://127.0.0.1:1/secre/pages/overview", http.StatusForbidden},
		{"GET", "http://console.example/secret/", http.StatusMisdirectedRequest},
		{"POST", "http://127.0.0.1:1/secret/", http.StatusMethodNotAllowed},
		{"GET", "http://127.0.0.1:1/ticket/", http.StatusSeeOther},
		{"GET", "http://127.0.0.1:1/ticket/", http.StatusForbidden},
	} {
		w := httptest.NewRecorder()
		c.serve(w, httptest.NewRequest(r.method, r.url, nil))
		if w.Code != r.want || !strings.HasPrefix(w.Header().Get("Content-Security-Policy"), "default-src 'self'") {
			t.Errorf("%s %s: %d %v, want %d", r.method, r.url, w.Code, w.Header(), r.want)
		}
	}
	for address, want := range map[string]bool{":0": false, "0.0.0.0:0": false, "192.0.2.1:0": false, "127.0.0.1:0": true} {
		if isLoopback(address) != want {
			t.Errorf("isLoopback(%q) is not %v", address, want)
		}
	}
}

func TestTabsShareCallsAndKeepTheLastAnswer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, calls := &cache{entries: map[string]*entry{}}, 0
		get := func() (int, error) {
			return fetch(t.Context(), c, "key", every(time.Second, func(ctx context.Context) (int, error) {
				if calls++; calls > 1 {
					<-ctx.Done()
				}
				return calls, ctx.Err()
			}))
		}
		var tabs sync.WaitGroup
		for range 5 {
			tabs.Go(func() { _, _ = get() })
		}
		tabs.Wait()
		time.Sleep(time.Second)
		began := time.Now()
		if v, err := get(); v != 1 || err != nil || time.Since(began) != patience {
			t.Errorf("while the cluster hangs: %d, %v after %v", v, err, time.Since(began))
		}
		time.Sleep(callTimeout)
		if v, err := get(); v != 1 || !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("after the timeout: %d, %v", v, err)
		}
		time.Sleep(callTimeout)
	})
}

func TestARowOfTheMapMeansTheSameKeysAtAllTimes(t *testing.T) {
	prefix := func(p string, load float64) *vipkvpb.KeyLoad {
		key := keys.Plain(1, []byte(p))
		return &vipkvpb.KeyLoad{First: key, PrefixLength: uint32(len(key)), Load: load}
	}
	h := newHeat(&vipkvpb.KeyMapResponse{NowMs: 1_000_001, Columns: []*vipkvpb.KeyMapColumn{
		{StartMs: 980_000, Keys: []*vipkvpb.KeyLoad{prefix("b/", 5)}},
		{StartMs: 990_000, Keys: []*vipkvpb.KeyLoad{prefix("a\xff\u202e/", 1), prefix("b/", 7)}},
	}}, keymap.Scales()[0], names{1: "acme"}, measures()[0], query{})
	if len(h.Rows) != 2 || h.Rows[0].Label != `a\xff\xe2\x80\xae/…` || h.Rows[1].Label != "b/…" || h.Rows[1].Group.Text != "acme" || known(h.Rows[0].Values[27]) ||
		h.Rows[0].Values[28] != 0 || h.Rows[0].Values[29] != 1 || h.Rows[1].Values[28] != 5 || h.Rows[1].Values[29] != 7 {
		t.Errorf("map: %+v", h)
	}
}

func TestTheFirstPageWarnsOfBackups(t *testing.T) {
	views := backupWarnings([]*vipkvpb.BackupJob{{Name: "fine", HoldMs: 1}, {Name: "a", HoldMs: 1, Error: "disk full"}, {Name: "b"}})
	if len(views) != 2 || views[0].Reason != "disk full" || !strings.Contains(views[1].Text, "backup b has not run") {
		t.Errorf("warnings: %+v", views)
	}
}

func TestCachedColumnsLoseTheKeysOfADeletedTenant(t *testing.T) {
	cached := &vipkvpb.KeyMapResponse{NowMs: 1_000_001, Columns: []*vipkvpb.KeyMapColumn{{StartMs: 990_000, Keys: []*vipkvpb.KeyLoad{
		{First: keys.Plain(1, []byte("kept")), PrefixLength: keys.TenantLength + 5, Load: 1}, {First: keys.Plain(2, []byte("secret")), Load: 1},
		{First: keys.Plain(3, []byte("secret")), Load: 1}}}}}
	tenants := tenantList{names: names{1: "acme", 2: "globex"}, states: map[uint32]string{2: "deleting"}}
	h := newHeat(withoutDeleted(cached, tenants), keymap.Scales()[0], tenants.names, measures()[0], query{})
	if len(h.Rows) != 3 || !strings.Contains(h.Rows[0].Label, "kept") || strings.Contains(h.Rows[1].Label+h.Rows[2].Label, "secret") {
		t.Errorf("map: %+v", h)
	}
}

func TestTheFirstPageNamesAZoneAtRisk(t *testing.T) {
	survival := &vipkvpb.Survival{Nodes: 1, Levels: []*vipkvpb.FailureLevel{
		{Level: "zone", Domains: 2, AtRisk: []*vipkvpb.FailureDomain{{Name: "a", Ranges: 3, RangeId: 1}}}}}
	h := health{status: &vipkvpb.StatusResponse{PlacementLeaderNode: 1, Survival: survival, Warnings: locality.Warnings(survival)}}
	if v := h.verdict(); v.Tone != good || !strings.HasSuffix(v.Sentence, "survives the loss of any node, but not of zone a.") {
		t.Errorf("the verdict: %+v", v)
	}
	if views := new(source).problemViews(h, tenantList{}); len(views) != 1 || !strings.Contains(views[0].Text, "zone a") || len(h.otherWarnings()) > 0 {
		t.Errorf("the warnings: %+v", views)
	}
}

func TestOnlyALastingOverloadChangesTheVerdict(t *testing.T) {
	for ageMs, want := range map[int64]string{2000: "Healthy live", 30_000: "Overloaded overloaded"} {
		nodes := []*vipkvpb.Node{{Id: 2, State: vipkvpb.NodeState_NODE_STATE_LIVE, Overload: &vipkvpb.Overload{
			ServedPerSecond: 300, ShedPerSecond: 100, AgeMs: ageMs,
			Tenants: []*vipkvpb.TenantOverload{{TenantId: 7, Tenant: "acme", ShedPerSecond: 90}, {TenantId: 8, ShedPerSecond: 10}}}}}
		h := health{status: &vipkvpb.StatusResponse{PlacementLeaderNode: 2, Nodes: nodes, Warnings: problem.OverloadWarnings(nodes)}}
		if got := h.verdict().Word + " " + h.nodeState(nodes[0]).Text; got != want {
			t.Errorf("after %d ms: %s, want %s", ageMs, got, want)
		}
		const text = "node 2 is overloaded and sheds 100 calls a second (25 %): 90 of tenant acme, 10 of tenant #8"
		if views := new(source).problemViews(h, tenantList{}); len(views) != 1 || views[0].Text != text {
			t.Errorf("the warnings: %+v", views)
		}
	}
}
