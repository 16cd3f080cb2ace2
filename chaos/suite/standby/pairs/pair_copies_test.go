package pairs_test

import (
	"cmp"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/vipkv/vipkv/chaos/bubble"
	"github.com/vipkv/vipkv/encryption"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/node"
	"github.com/vipkv/vipkv/proto"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

func TestPairObeysThePolicyOfANewTenant(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		ctx := t.Context()
		p := newPaired(t, 3, func(name string, o *bubble.Options) {
			o.Amend = func(_ int, cfg *node.Config) { cfg.Locality = map[string]string{"region": name} }
		})
		place := func(name string) error {
			return errorOf(p.east.admin.PlaceTenant(ctx, name, &vipkvpb.PlacementPolicy{Require: map[string]string{"region": "east"}}))
		}
		must(t, p.east.add(""))
		sure(p.east.NewTenant(ctx, "late"))(t)
		p.west.await("late", "standby following;")
		fails(t, place("late"), "standby remove late")
		must(t, p.west.remove("late", false))
		must(t, place("late"))

		// This policy comes while east asks west whether it can hold the tenant.
		p.between(func(from, to string) { p.east.Net.Delay(from, to, 800*time.Millisecond) })
		credential := sure(p.east.NewTenant(ctx, "resident"))(t)
		time.Sleep(1200 * time.Millisecond)
		must(t, place("resident"))
		sure(sure(p.east.Open(credential))(t).Put(ctx, []byte("k"), []byte("stays"), client.PutOptions{}))(t)
		time.Sleep(30 * time.Second)
		p.east.await("late", "unpaired")
		p.east.await("resident", "primary copying: its placement cannot be met")
		id := p.west.await("resident", "standby copying").Id
		must(t, p.west.Stop(1))
		if n := sure(p.west.CountVersions(1, proto.TenantID(id)))(t); n != 0 {
			t.Errorf("west has %d versions", n)
		}
	})
}

// West starts with an old keyfile, so it cannot store the keys of a rotation.
func TestPairHoldsRowsWhileRecordsAreRefused(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		ctx, owner := t.Context(), client.Owner{Tenant: "bank"}
		var keyfile string
		p := newPaired(t, 1, func(_ string, o *bubble.Options) {
			o.Amend = func(_ int, cfg *node.Config) { cfg.Keyfile = cmp.Or(keyfile, cfg.Keyfile) }
		})
		restart := func(s *pairSite, with string) {
			must(t, s.Stop(1))
			keyfile = with
			must(t, s.Start(1))
			time.Sleep(5 * time.Second)
		}
		sure(p.east.NewTenant(ctx, "other"))(t)
		must(t, p.east.add("other"))
		revoked := sure(p.east.admin.CreateCredential(ctx, owner, ""))(t)
		old := filepath.Join(t.TempDir(), "keyfile")
		must(t, os.WriteFile(old, sure(os.ReadFile(p.east.Keyfile()))(t), 0o600))
		root := sure(encryption.AddRootKey(p.east.Keyfile()))(t)
		restart(p.east, "")
		restart(p.west, "")
		must(t, p.east.admin.ActivateRootKey(ctx, root.ID))
		time.Sleep(10 * time.Second)
		restart(p.west, old)

		sure(p.east.admin.RotateTenantKeys(ctx, "bank", ""))(t)
		before := sure(p.bank.Put(ctx, []byte("k"), []byte("second"), client.PutOptions{}))(t).Version
		must(t, p.east.admin.RevokeCredential(ctx, owner, revoked.Info.Id))
		for range 2 { // a new runner has forgotten the refusal
			time.Sleep(10 * time.Second)
			p.east.await("bank", "the standby gets no writes")
			held, other := p.west.await("bank", "its records cannot be copied"), p.west.await("other", "standby following;")
			if held.Position >= before || other.LagMs > 2000 {
				t.Fatalf("only the second may pass %d: %v, %v", before, held, other)
			}
			fails(t, p.west.switchHere("bank"), "its records cannot be copied")
			restart(p.west, old)
		}
		restart(p.west, "")
		p.settle(p.east, p.west)
		must(t, p.west.switchHere("bank"))
		p.west.read(p.credential, "second")
		p.west.read(revoked.Credential, "revoked")
	})
}
