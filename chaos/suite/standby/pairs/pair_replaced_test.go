package pairs_test

import (
	"errors"
	"testing"

	"github.com/vipkv/vipkv/kv/backup/restore"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/rpcerr"
)

// A replaced tenant gets the credentials of its successor, whose clients have that tenant's tokens.
func TestTokenFromBeforeAReplacementIsAGapAfterASwitch(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		p, ctx := newPaired(t, 1), t.Context()
		admin := p.east.admin
		sure(p.east.NewTenant(ctx, "shop"))(t)
		from := sure(restore.FromCluster(ctx, admin, "shop", 0))(t)
		sure(from.Into(ctx, admin, restore.Target{Name: "copy"}))(t)
		from.Close()
		credential := sure(admin.CreateCredential(ctx, client.Owner{Tenant: "copy"}, ""))(t).Credential
		token := sure(sure(p.east.Open(credential))(t).Changes(ctx, client.Stream("room"), client.ChangesOptions{}))(t).Token
		sure(admin.ReplaceTenant(ctx, "shop", "copy"))(t)
		sure(admin.ResumeTenant(ctx, "copy"))(t)
		must(t, p.east.add("copy"))
		p.west.await("copy", "standby following;")
		for _, site := range []*pairSite{p.west, p.east} {
			must(t, site.switchHere("copy"))
			site.await("copy", "primary following;")
			_, err := sure(site.Open(credential))(t).Changes(ctx, client.Stream("room"), client.ChangesOptions{WatchOptions: client.WatchOptions{Token: token}})
			if _, gap := errors.AsType[*rpcerr.GapError](err); !gap {
				t.Errorf("%s answers with %v, want a gap", site.name, err)
			}
		}
	})
}
