package pairs_test

import (
	"testing"

	"github.com/vipkv/vipkv/kv/client"
)

func TestPairIssuesCredentialsUnderOneAuthority(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		p := newPaired(t, 1)
		must(t, p.west.switchHere("bank"))
		made := sure(p.west.admin.CreateCredential(t.Context(), client.Owner{Tenant: "bank"}, ""))(t)
		sure(p.bank.WithCredential(made.Credential).Get(t.Context(), []byte("k")))(t)
	})
}
