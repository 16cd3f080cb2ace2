package virtual_test

import (
	"crypto/ed25519"
	"crypto/x509"
	"testing"
	"time"

	"github.com/vipkv/vipkv/kv/activity/audit"
	"github.com/vipkv/vipkv/proto/token"
)

func TestAuditTellsExpiredTokensApart(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		s, ctx := newKeptSite(t, nil), t.Context()
		defer func() { must(t, s.Close()) }()
		sure(s.NewTenant(ctx, "app"))(t)
		must(t, s.admin.SetRole(ctx, "app", writerOf("")))
		public, private, _ := ed25519.GenerateKey(nil)
		key := sure(s.admin.AddTokenKey(ctx, "app", sure(x509.MarshalPKIXPublicKey(public))(t), ""))(t)
		signer := token.Signer{KeyID: key.Key.Id, Authority: key.Authority, Key: private}
		for _, user := range []string{"ada", "bob"} {
			s.expect("expired", sure(signer.SignFor(user, "user", time.Now().Add(-time.Hour), time.Minute))(t), "k")
		}
		time.Sleep(20 * time.Second)
		users := map[string]bool{}
		for _, r := range sure(audit.List(ctx, s.admin, audit.Filter{Kinds: []string{"denial"}, Limit: 20}))(t) {
			users[r.Details["user"]] = true
		}
		if len(users) != 2 || users[""] || users["ada"] {
			t.Errorf("want two pseudonyms, have %v", users)
		}
	})
}
