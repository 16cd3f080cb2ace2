package virtual_test

import (
	"crypto/rand"
	"testing"
	"time"

	"github.com/vipkv/vipkv/chaos/bubble"
	"github.com/vipkv/vipkv/kv/backup"
	"github.com/vipkv/vipkv/kv/backup/archive"
	"github.com/vipkv/vipkv/kv/backup/store"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/node"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

func TestFullBackupIsSealedInTheTenantsPool(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: a backup of 4 MiB on six nodes")
	}
	inBubble(t, func(t *testing.T) {
		ctx, o := t.Context(), options(t)
		o.Amend = func(n int, cfg *node.Config) {
			if n > 3 {
				cfg.Locality = map[string]string{"pool": "vip"}
			}
		}
		c := sure(bubble.New(ctx, 6, o))(t)
		defer func() { must(t, c.Close()) }()
		acme, admin := sure(c.Tenant(ctx, "acme"))(t), sure(c.Admin(ctx))(t)
		sure(admin.PlaceTenant(ctx, "acme", &vipkvpb.PlacementPolicy{Require: map[string]string{"pool": "vip"}}))(t)
		time.Sleep(time.Minute)
		for range 64 {
			body := make([]byte, slowBytes/64)
			sure(rand.Read(body))(t)
			sure(acme.Append(ctx, "s", []client.Record{{Body: body}}, client.AppendOptions{}))(t)
		}
		objects := sure(store.Open(ctx, "dir:"+t.TempDir(), store.Options{}))(t)
		job := backup.NewJob(backup.Config{Admin: admin, Archive: archive.New(objects), FullAfter: 100, Hold: time.Hour,
			InlineBytes: backup.InlineBytesAt(128 << 10)})
		must(t, job.Serve(ctx, backup.Schedule{OnRun: func(_ backup.Result, err error) error { return err }}))
		sent := 0
		for n := 4; n <= 6; n++ {
			sent += int(c.Net.Sent(c.Addr(n), c.ClientAddr()).Bytes)
		}
		if sent < slowBytes*2/3 {
			t.Errorf("the pool has sent %d of %d bytes", sent, slowBytes)
		}
	})
}
