package audit

import (
	"bytes"
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/proto/act"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/raftstore/engine"
)

// metered counts the lines that a node sends. An old node knows no filters.
type metered struct {
	*testNode
	old   bool
	lines int
}

func (m *metered) ReadAudit(ctx context.Context, req *vipkvpb.ReadAuditRequest) (*vipkvpb.AuditPage, error) {
	if req = gproto.CloneOf(req); m.old {
		req.Filter = nil
	}
	page, err := m.testNode.ReadAudit(ctx, req)
	m.lines += len(page.GetLines())
	return page, err
}

func TestASearchSendsOnlyWhatItFinds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		stream := &memStream{}
		n := start(t, Dir{engine.MemFS(), "audit"}, stream)
		n.fill(10)
		since := time.Now()
		n.mustChange("acme")
		n.Log.Record(act.Act{Kind: act.Denial, Name: "Get", Outcome: "PermissionDenied", Credential: "key", TenantID: 7})
		if _, err := n.Log.Begin(t.Context(), act.Act{Kind: act.Admin, Name: "DeleteTenant"}, false); err != nil {
			t.Fatal(err)
		}
		pass(time.Second)
		until := time.Now()
		for range searchPagesMax + 1 {
			n.fill(batchMax)
		}
		for _, c := range []struct {
			Filter
			want string
		}{
			{Filter{Kinds: []string{"denial"}}, "Get "},
			{Filter{Credential: "key"}, "Get "},
			{Filter{Outcomes: []string{"PermissionDenied", act.Started}}, "Get DeleteTenant "},
			{Filter{Tenant: "acme", TenantIDs: []uint32{7}}, "CreateTenant Get "},
			{Filter{Since: since, Until: until}, "CreateTenant Get DeleteTenant "},
			{Filter{Until: since.Add(-time.Hour)}, ""},
		} {
			for _, node := range []*metered{{testNode: n}, {testNode: n, old: true}} {
				stream.read = 0
				records, err := List(t.Context(), node, c.Filter)
				got := ""
				for _, r := range records {
					got += r.Act + " "
				}
				if err != nil || got != c.want || !node.old && (node.lines > 4 || !c.Until.IsZero() && stream.read > 50) {
					t.Errorf("%+v, old %t: got %q, %v; the node read %d lines and sent %d", c, node.old, got, err, stream.read, node.lines)
				}
			}
		}

		stream.bodies[13] = bytes.Replace(stream.bodies[13], []byte("denial"), []byte("node"), 1)
		if _, err := List(t.Context(), n, Filter{Kinds: []string{"denial"}}); err == nil || !strings.Contains(err.Error(), "not authentic") {
			t.Errorf("a search for a record that was disguised: %v", err)
		}
	})
}

func TestASearchPassesRecordsFromAWrongClock(t *testing.T) {
	for _, off := range []time.Duration{24 * time.Hour, -24 * time.Hour} {
		synctest.Test(t, func(t *testing.T) {
			n := start(t, Dir{engine.MemFS(), "audit"}, &memStream{})
			since := time.Now()
			n.mustChange("acme")
			n.Log.mu.Lock()
			for range 20 {
				n.Log.addLocked(Record{Time: time.Now().Add(off), Kind: act.Admin, Act: "Misdated", Tenant: "acme"}, false)
			}
			n.Log.mu.Unlock()
			n.mustChange("acme")
			pass(time.Second)
			until := time.Now()
			n.fill(1)
			if got := n.list(Filter{Tenant: "acme", Since: since, Until: until}); len(got) != 2 {
				t.Errorf("with a clock that was off by %v, got %d records, want 2", off, len(got))
			}
		})
	}
}
