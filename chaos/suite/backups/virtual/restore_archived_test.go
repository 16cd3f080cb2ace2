package virtual_test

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
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto"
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

// An operator's credential is revoked between two backups.
func TestKeptCredentialsNeedTheNewestRecords(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		a, ctx := newKeptSite(t, nil), t.Context()
		sure(a.NewTenant(ctx, "app"))(t)
		operator := a.issue(client.Owner{Admin: true}, "")
		first := a.backUp()
		a.revoke(client.Owner{Admin: true}, operator)
		last := a.backUp()
		must(t, a.Close())

		b := newKeptSite(t, a.Cluster)
		defer func() { must(t, b.Close()) }()
		dir := sure(store.Open(ctx, "dir:"+a.dir, store.Options{}))(t)
		archiveRecordsOf := func(run proto.Timestamp) {
			a.archive = archive.New(coldStore{dir, fmt.Sprintf("%016x/CLUSTER", uint64(run))})
		}
		archiveRecordsOf(last)
		from := restore.Backup{Archive: a.archive, Admin: b.admin}
		plan := sure(restore.PlanAll(ctx, from, restore.AllOptions{}))(t)
		plan.Target.Keep = sure(restore.KeepCredentials(ctx, from, plan.Catalog))(t)
		if got := sure(plan.Run(ctx, nil))(t); len(got) != 1 || !errors.Is(got[0].Err, store.ErrArchived) {
			t.Errorf("with the newest records archived: %+v", got)
		}
		if tenants := sure(b.admin.ListTenants(ctx))(t); len(tenants) > 0 {
			t.Errorf("the refused restore has left %v", tenants)
		}

		archiveRecordsOf(first)
		if kept := sure(b.restore(a, 0))(t); kept.AsOf < last || len(kept.Warnings) > 0 {
			t.Errorf("with older records archived: %+v", kept)
		}
	})
}
