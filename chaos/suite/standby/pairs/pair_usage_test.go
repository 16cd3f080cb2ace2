package pairs_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/vipkv/vipkv/kv/operate/sites"
	"github.com/vipkv/vipkv/kv/tenant/usage"
)

func TestPairUsageMarksCopies(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		p, ctx := newPaired(t, 1), t.Context()
		total := func(s *pairSite, want string) {
			t.Helper()
			s.until(want, func() string {
				var sums usage.Sums
				for row, err := range s.admin.Usage(ctx, "", time.Time{}, time.Time{}) {
					sums.Add(sure(row, err)(t))
				}
				var rows []string
				for _, row := range sums.Rows() {
					rows = append(rows, row.Tenant+":"+row.Copy)
				}
				return fmt.Sprint(rows)
			})
		}
		total(p.east, "[bank:]")
		total(p.west, "[bank:standby]")
		p.cut()
		p.put("k", "lost")
		must(t, p.west.promote("bank"))
		total(p.west, "[bank:]") // without a call
		p.heal()
		sure(sites.KeepLost(ctx, p.east.admin, p.east.await("bank", "superseded")))(t)
		must(t, p.east.rejoin("bank", false))
		p.east.await("bank", "standby following")
		time.Sleep(30 * time.Second)
		total(p.east, "[bank:standby bank-lost:clone]")
	})
}
