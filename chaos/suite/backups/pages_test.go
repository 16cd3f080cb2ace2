package backups_test

import (
	"fmt"
	"regexp"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// The heads of many streams fill several frames, and a stream lies in two ranges. Then the steps of docs/operate/backup.md
// follow.
func TestLongSectionsAndASplitStream(t *testing.T) {
	if testing.Short() {
		t.Skip("needs a build of vipkv and half a minute")
	}
	c, ctx, to := newCluster(t, 3), t.Context(), "dir:"+t.TempDir()
	const streams = 600
	each := func(f func(name string) error) {
		var g errgroup.Group
		g.SetLimit(32)
		for i := range streams {
			g.Go(func() error { return f(fmt.Sprintf("%01000d", i)) })
		}
		must(t, g.Wait())
	}
	each(func(name string) error {
		return second(c.acme.Append(ctx, name, make([]client.Record, 3), client.AppendOptions{}))
	})
	trim := func(before uint64) {
		each(func(name string) error { return second(c.acme.Truncate(ctx, name, before)) })
		each(func(name string) error { return c.acme.Retain(ctx, name, time.Duration(before)*time.Hour) })
	}
	trim(2)
	must(t, second(c.acme.Append(ctx, "long", make([]client.Record, 5000), client.AppendOptions{})))
	list, err := c.admin.ListBackupTenants(ctx, &vipkvpb.ListBackupTenantsRequest{Names: []string{"acme"}})
	must(t, err)
	border := keys.StreamRecord(proto.TenantID(list.Tenants[0].Id), []byte("long"), 100)
	if at, err := c.admin.SplitRange(ctx, border); err != nil || string(at) != string(border) {
		t.Fatalf("split at %q: %v", at, err)
	}
	must(t, second(c.acme.Truncate(ctx, "long", 50)))
	if run := c.backUp(to); run.Rows != 4*streams+5000+1 { // the first range does not know the floor
		t.Errorf("the full run is %+v", run)
	}
	trim(3)
	written, err := c.acme.Put(ctx, []byte("greeting"), []byte("hello"), client.PutOptions{})
	must(t, err)
	must(t, second(c.acme.DeleteStream(ctx, "long", nil)))
	if run := c.backUp(to); run.Rows != 2*streams+2 {
		t.Errorf("the incremental run is %+v", run)
	}

	c.credential = c.operator("admin")
	at := fmt.Sprint(written.Version)
	c.expect(0, "", "restore", "--from", to, "--tenant", "acme", "--at", at, "--as", "restored")
	out, _ := c.expect(0, "", "tenant", "digest", "acme", "--at", at)
	digest := regexp.MustCompile(`[0-9a-f]{32,}`).FindString(out)
	if digest == "" {
		t.Fatalf("no digest in %q", out)
	}
	c.expect(0, digest, "tenant", "digest", "restored")
}
