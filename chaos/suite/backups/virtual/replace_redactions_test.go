package virtual_test

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/vipkv/vipkv/kv/backup"
	"github.com/vipkv/vipkv/kv/backup/archive"
	"github.com/vipkv/vipkv/kv/backup/restore"
	"github.com/vipkv/vipkv/kv/backup/store"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

func (c *consumers) redact(stream string, seq uint64) {
	c.t.Helper()
	_, err := c.acme.Redact(c.t.Context(), stream, seq)
	must(c.t, err)
}

func (c *consumers) expectBodies(stream string, want ...string) {
	c.t.Helper()
	page, err := c.acme.Read(c.t.Context(), stream, client.ReadOptions{})
	must(c.t, err)
	var got []string
	for _, r := range page.Records {
		got = append(got, string(r.Body))
	}
	if !slices.Equal(got, want) {
		c.t.Errorf("stream %s has %q, want %q", stream, got, want)
	}
}

// replaceByCopy puts the tenant "copy" in the place of acme.
func (c *consumers) replaceByCopy(req *vipkvpb.ReplaceTenantRequest) *vipkvpb.RedactionSearch {
	c.t.Helper()
	old, err := c.admin.GetTenant(c.t.Context(), "acme")
	must(c.t, err)
	by, err := c.admin.GetTenant(c.t.Context(), "copy")
	must(c.t, err)
	req.Name, req.Id, req.By, req.ById = "acme", old.Id, "copy", by.Id
	resp, err := c.admin.ReplaceTenantWith(c.t.Context(), req)
	must(c.t, err)
	time.Sleep(2 * time.Second)
	return resp.Search
}

// Redactions since the copy reach the successor, also those of records that are gone, and come back when the swap is undone.
func TestReplaceRepeatsRedactions(t *testing.T) {
	withConsumers(t, func(t *testing.T, c *consumers) {
		ctx := t.Context()
		for _, stream := range []string{"kept", "truncated", "deleted"} {
			c.append(stream, "secret", "public")
		}
		c.clone("copy")
		c.append("kept", "only in the original")
		c.redact("kept", 3)
		for _, stream := range []string{"kept", "truncated", "deleted"} {
			c.redact(stream, 1)
		}
		_, err := c.acme.Truncate(ctx, "truncated", 3)
		must(t, err)
		_, err = c.acme.DeleteStream(ctx, "deleted", nil)
		must(t, err)
		if search := c.replaceByCopy(&vipkvpb.ReplaceTenantRequest{}); search.Repeated != 3 || search.CompleteFrom != 0 {
			t.Errorf("the search has ended as %v", search)
		}
		for _, stream := range []string{"kept", "truncated", "deleted"} {
			c.expectBodies(stream, "", "public")
		}

		c.append("kept", "only in the copy") // has the number of a record that is redacted in the original
		c.redact("kept", 2)
		undo := func(skipRedactions bool) {
			_, err := c.admin.ResumeTenant(ctx, "copy")
			must(t, err)
			time.Sleep(5 * time.Second)
			c.replaceByCopy(&vipkvpb.ReplaceTenantRequest{SkipRedactions: skipRedactions})
		}
		undo(true)
		c.expectBodies("kept", "", "public", "")
		undo(false)
		c.expectBodies("kept", "", "", "only in the copy")
		undo(false)
		c.expectBodies("kept", "", "", "")
	})
}

// The search finds redactions that are older than the history, over several pages and ranges, and says where that began.
func TestReplaceRepeatsOldRedactions(t *testing.T) {
	withConsumers(t, func(t *testing.T, c *consumers) {
		ctx := t.Context()
		for range 25 {
			_, err := c.acme.Append(ctx, "long", slices.Repeat([]client.Record{{Body: []byte("x")}}, 100), client.AppendOptions{})
			must(t, err)
		}
		c.append("room", "secret", "public")
		c.clone("copy")
		for _, seq := range []uint64{1, 2000, 2001, 2500} {
			c.redact("long", seq)
		}
		c.redact("room", 1)
		for name, seq := range map[string]uint64{"acme": 2200, "copy": 1500} {
			tenant, err := c.admin.GetTenant(ctx, name)
			must(t, err)
			_, err = c.admin.SplitRange(ctx, keys.StreamRecord(proto.TenantID(tenant.Id), []byte("long"), seq))
			must(t, err)
		}
		time.Sleep(10 * time.Minute)
		if search := c.replaceByCopy(&vipkvpb.ReplaceTenantRequest{}); search.Repeated != 5 || search.CompleteFrom == 0 {
			t.Errorf("the search has ended as %v", search)
		}
		c.expectBodies("room", "", "public")
	})
}

// The last pass, which follows the fence, finds what was redacted after the earlier ones.
func TestReplaceRepeatsRedactionsAfterItsSearch(t *testing.T) {
	withConsumers(t, func(t *testing.T, c *consumers) {
		c.append("room", "secret", "public")
		c.clone("copy")
		searched, err := c.acme.Begin(t.Context())
		must(t, err)
		c.redact("room", 1)
		c.replaceByCopy(&vipkvpb.ReplaceTenantRequest{Search: &vipkvpb.RedactionSearch{Passes: 100, Since: searched}})
		c.expectBodies("room", "", "public")
	})
}

// A deleted predecessor keeps its last chain. Its restore needs consent when the runs with its successor's redactions are gone.
func TestRestoreReportsAPrunedSuccessor(t *testing.T) {
	withConsumers(t, func(t *testing.T, c *consumers) {
		ctx := t.Context()
		dir, err := store.Open(ctx, "dir:"+t.TempDir(), store.Options{})
		must(t, err)
		a := archive.New(dir)
		job := backup.NewJob(backup.Config{Admin: c.admin, Archive: a, FullAfter: 100, Hold: time.Hour})
		run := func(full bool) proto.Timestamp {
			result, err := job.Run(ctx, full)
			must(t, err)
			time.Sleep(time.Second)
			return result.To
		}
		c.append("room", "secret")
		moment := run(false)
		pruned := func() bool {
			catalog, err := a.Catalog(ctx)
			must(t, err)
			stored, chain, err := catalog.Find(ctx, "acme", moment)
			must(t, err)
			b := restore.Backup{Archive: a, Admin: c.admin}
			source, err := restore.FromBackup(ctx, b, stored, chain, moment)
			if errors.As(err, new(*restore.MissingErasuresError)) {
				b.AllowMissingErasures = true
				source, err = restore.FromBackup(ctx, b, stored, chain, moment)
			}
			must(t, err)
			defer source.Close()
			return b.AllowMissingErasures && len(source.Warnings) == 1 && strings.Contains(source.Warnings[0], "runs of its successor were pruned")
		}
		c.clone("copy")
		c.replace("copy")
		_, err = c.admin.DeleteTenant(ctx, "copy")
		must(t, err)
		c.redact("room", 1)
		run(false)
		_, err = c.acme.DeleteStream(ctx, "room", nil)
		must(t, err)
		run(false)
		run(true)
		before := pruned()
		_, err = a.Prune(ctx, archive.PruneOptions{Now: time.Now()})
		must(t, err)
		if after := pruned(); before || !after {
			t.Errorf("the successor counts as pruned: %v before the prune, %v after it", before, after)
		}
	})
}
