package virtual_test

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/vipkv/vipkv/kv/backup/archive"
)

// A destination has each day's usage once: in shared pages while it may change, and then in the day's own object.
func TestBackupsStoreUsageOnce(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		a, ctx := newKeptSite(t, nil), t.Context()
		app := sure(a.NewTenant(ctx, "app"))(t)
		use := func() {
			a.expect("", app, "k")
			time.Sleep(time.Minute)
		}
		// backUp returns the only open page.
		backUp := func(closedDays int) string {
			a.backUp()
			records, _, err := sure(a.archive.Catalog(ctx))(t).ClusterRecords(ctx)
			must(t, err)
			open, closed := sure(filepath.Glob(filepath.Join(a.dir, "usage-open", "*")))(t), sure(filepath.Glob(filepath.Join(a.dir, "usage", "*-[1-9]*")))(t)
			if len(records[0].Usage) > 0 || len(open) != 1 || len(closed) != closedDays {
				t.Fatalf("the run has %d pages, besides %v and %v", len(records[0].Usage), open, closed)
			}
			must(t, os.Chtimes(open[0], time.Time{}, time.Now().Add(-48*time.Hour))) // so that Prune considers it
			return string(sure(os.ReadFile(open[0]))(t))
		}
		use()
		if first := backUp(0); backUp(0) != first {
			t.Error("a backup has stored unchanged usage again")
		}
		must(t, errors.Join(a.CloseClients(), a.Stop(1)))
		time.Sleep(48 * time.Hour)
		must(t, errors.Join(a.Start(1), a.OpenAdmin(), a.WaitHealthy(ctx, 1)))
		a.admin = sure(a.Admin(ctx))(t)
		for range 2 {
			use()
			backUp(1)
		}
		bill := a.usage()
		must(t, a.Close())
		sure(a.archive.Prune(ctx, archive.PruneOptions{Now: time.Now()}))(t)

		b := newKeptSite(t, a.Cluster)
		defer func() { must(t, b.Close()) }()
		sure(b.restore(a, 0))(t)
		if got := b.usage(); len(bill) != 2 || !slices.Equal(got, bill) {
			t.Errorf("the usage is %q, and was %q", got, bill)
		}
	})
}
