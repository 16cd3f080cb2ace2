package bubble_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/vipkv/vipkv/kv/backup"
	"github.com/vipkv/vipkv/kv/backup/archive"
	"github.com/vipkv/vipkv/kv/backup/restore"
	"github.com/vipkv/vipkv/kv/backup/store"
)

// coldStore answers as if the objects with a text in their names were archived.
type coldStore struct {
	store.Store
	archived string
}

func (s coldStore) Get(ctx context.Context, name string) ([]byte, error) {
	if strings.Contains(name, s.archived) {
		return nil, store.ErrArchived
	}
	return s.Store.Get(ctx, name)
}

// The job of all tenants has stopped, and its run is archived. Another job goes on with one tenant.
func TestRestoreAllFailsForAnArchivedTenant(t *testing.T) {
	withConsumers(t, func(t *testing.T, c *consumers) {
		ctx := t.Context()
		dir := sure(store.Open(ctx, "dir:"+t.TempDir(), store.Options{}))(t)
		c.createTenants("cold")
		domain := archive.DomainText(sure(c.admin.GetTenant(ctx, "cold"))(t).DomainId)
		first := c.backUp(archive.New(dir))
		sure(backup.NewJob(backup.Config{Admin: c.admin, Archive: archive.New(dir), Tenants: []string{"acme"}, Hold: time.Hour}).Run(ctx, true))(t)
		c.withSecondSite(func(site *consumers) {
			got, _ := site.restoreAll(archive.New(coldStore{dir, fmt.Sprintf("%016x/", uint64(first))}), restore.AllOptions{})
			if len(got) != 2 || got["acme"].Tenant == nil || !errors.Is(got[domain].Err, store.ErrArchived) {
				t.Errorf("got %+v", got)
			}
		})
	})
}
