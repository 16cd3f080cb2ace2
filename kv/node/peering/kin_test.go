package peering

import (
	"context"
	"errors"
	"net"
	"testing"

	"github.com/vipkv/vipkv/encryption/authority"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// claimant says that it supersedes every cluster, and counts the same claims of others.
type claimant struct{ heard int }

func (*claimant) Kinship([16]byte) *internalpb.Kinship { return &internalpb.Kinship{Supersedes: true} }

func (c *claimant) Meet(_ context.Context, m Meeting) {
	if m.Kinship.GetSupersedes() {
		c.heard++
	}
}

func TestOnlyProvenKinIsHeard(t *testing.T) {
	a := newAuthority(t)
	for _, c := range []struct {
		name      string
		authority *authority.Authority
		secret    string
		heard     int
	}{
		{"a related cluster", a, "secret", 1},
		{"another keyfile", a, "other", 0},
		{"another authority", newAuthority(t), "secret", 0},
	} {
		var called, caller claimant
		one := config(t, a, authority.Member{Cluster: [16]byte{1}, Node: 1, Store: 1})
		two := config(t, c.authority, authority.Member{Cluster: [16]byte{2}, Node: 2, Store: 2})
		one.Kin, two.Kin, two.Secrets = &called, &caller, [][]byte{[]byte(c.secret)}
		_, err, serveErr := meet(t, New(one), func(ctx context.Context, raw net.Conn) error {
			_, _, err := New(two).Call(ctx, raw, 1, internalpb.Purpose_TALK)
			return err
		})
		// A refusal by the peer would keep the caller from starting.
		if refused, ok := errors.AsType[*RefusedError](err); !ok || refused.ByPeer || serveErr == nil {
			t.Errorf("%s: the caller got %#v, and the called node %v", c.name, err, serveErr)
		}
		if called.heard != c.heard || caller.heard != c.heard {
			t.Errorf("%s: the nodes heard %d and %d claims, want %d", c.name, called.heard, caller.heard, c.heard)
		}
	}
}
