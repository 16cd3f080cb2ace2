package audit

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/raftstore/engine"
)

// The test reads as `audit list --tenant` of 0.6.0 does.
func TestAnOlderListFindsEachTenantOfASum(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const sums = 40
		n, stream := start(t, Dir{engine.MemFS(), "audit"}, &memStream{}), &memStream{}
		sum := Record{Act: "ReadBackup", Tenants: []string{"acme", "#7"}}
		for i := range 300 {
			sum.Tenants = append(sum.Tenants, fmt.Sprint("t", i))
		}
		line, _ := n.Log.cfg.Key.seal(sum)
		stream.bodies = slices.Repeat([][]byte{line}, sums)
		service, found, pages := &Service{Log: n.Log, Streams: stream}, 0, 0
		for req, more := (&vipkvpb.ReadAuditRequest{NodeId: 1, Before: sums + 1, Reverse: true}), true; more; pages++ {
			page, err := service.ReadAudit(t.Context(), req)
			if err != nil {
				t.Fatal(err)
			}
			for _, l := range page.Lines {
				if r, err := Parse(l.Line); err != nil || !l.Authentic || l.Derived == n.Log.cfg.Key.Authentic(l.Line) {
					t.Fatalf("%v: %v", l, err)
				} else if r.Tenant == "acme" || r.TenantID == 7 {
					found++
				}
				req.Before = l.Position
			}
			more = page.More
		}
		exported, err := service.ReadAudit(t.Context(), &vipkvpb.ReadAuditRequest{NodeId: 1})
		if err != nil || found != 2*sums || pages < 2 || len(exported.Lines) != sums {
			t.Errorf("found %d records on %d pages, and an export has %d: %v", found, pages, len(exported.GetLines()), err)
		}
	})
}
