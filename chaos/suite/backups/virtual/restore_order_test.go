package virtual_test

import (
	"crypto/rand"
	"fmt"
	"testing"
	"time"

	"github.com/vipkv/vipkv/kv/backup"
	"github.com/vipkv/vipkv/kv/backup/archive"
	"github.com/vipkv/vipkv/kv/backup/restore"
	"github.com/vipkv/vipkv/kv/backup/store"
	"github.com/vipkv/vipkv/kv/client"
)

func TestImportantTenantsServeFirst(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: a backup and a restore of 5 MiB")
	}
	withConsumers(t, func(t *testing.T, c *consumers) {
		ctx := t.Context()
		large := sure(c.Tenant(ctx, "large"))(t)
		for i := range 20 {
			value := make([]byte, 256<<10)
			sure(rand.Read(value))(t)
			sure(large.Put(ctx, fmt.Append(nil, i), value, client.PutOptions{}))(t)
		}
		c.createTenants("small")
		credential := sure(c.NewTenant(ctx, "named"))(t)
		sure(sure(c.Open(credential))(t).Put(ctx, []byte("k"), []byte("v"), client.PutOptions{}))(t)
		a := archive.New(sure(store.Open(ctx, "dir:"+t.TempDir(), store.Options{}))(t))
		sure(backup.NewJob(backup.Config{Admin: c.admin, Archive: a, Hold: time.Hour}).Run(ctx, false))(t)

		c.withSecondSite(func(site *consumers) {
			b := restore.Backup{Archive: a, Admin: site.admin}
			fails(t, errorOf(restore.PlanAll(ctx, b, restore.AllOptions{First: []string{"typo"}})), "no such tenant")
			plan := sure(restore.PlanAll(ctx, b, restore.AllOptions{First: []string{"named"}, Parallel: 1}))(t)
			if got := fmt.Sprint(plan.Names); got != "[named acme small large]" {
				t.Fatalf("the order is %s", got)
			}
			plan.Target.Keep = sure(restore.KeepCredentials(ctx, b, plan.Catalog))(t)
			var urgent []string
			plan.OnUrgent = func(o restore.Outcome) {
				if urgent = append(urgent, o.Name); o.Name != "named" {
					return
				}
				sure(site.admin.ResumeTenant(ctx, "named"))(t)
				time.Sleep(time.Minute) // for the adopted certificate authority
				sure(sure(site.Open(credential))(t).Get(ctx, []byte("k")))(t)
				if done := plan.Progress.Done(); done <= 0 || done > 0.1 {
					t.Errorf("%.2f of the work is done after a tiny tenant", done)
				}
			}
			for _, o := range sure(plan.Run(ctx, nil))(t) {
				must(t, o.Err)
			}
			if len(urgent) != 1 || plan.Progress.Done() != 1 {
				t.Errorf("%v were announced, and %.2f of the work is done", urgent, plan.Progress.Done())
			}
		})
	})
}
