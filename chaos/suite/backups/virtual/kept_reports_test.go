package virtual_test

import (
	"errors"
	"testing"
	"time"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/kv/activity/report"
)

// The cluster is stopped for days, so the first backup after its start comes before the first day is added up.
func TestReportsOutliveTheirCluster(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: minutes in virtual time")
	}
	inBubble(t, func(t *testing.T) {
		a, ctx, began := newKeptSite(t, nil), t.Context(), time.Now().Truncate(24*time.Hour)
		app, firstDay := sure(a.NewTenant(ctx, "app"))(t), report.Between(began, began.Add(24*time.Hour))
		for range 3 {
			a.expect("", app, "k")
			time.Sleep(10 * time.Second)
		}
		must(t, errors.Join(a.CloseClients(), a.Stop(1)))
		time.Sleep(72 * time.Hour)
		must(t, errors.Join(a.Start(1), a.OpenAdmin(), a.WaitHealthy(ctx, 1)))
		a.admin = sure(a.Admin(ctx))(t)
		a.backUp()
		time.Sleep(11 * time.Minute)
		want, _ := sure(a.admin.TenantReport(ctx, "app", firstDay))(t).Total, a.backUp()
		must(t, a.Close())

		b := newKeptSite(t, a.Cluster)
		defer func() { must(t, b.Close()) }()
		sure(b.restore(a, 0))(t)
		got := sure(b.admin.TenantReport(ctx, "app", firstDay))(t).Total
		if want.Calls.Served != 3 || !gproto.Equal(got.Calls, want.Calls) || got.GetAvailability() != want.GetAvailability() {
			t.Errorf("the first day has %v, and had %v", got, want)
		}
	})
}
