package bubble_test

import (
	"strings"
	"testing"
	"time"

	"github.com/vipkv/vipkv/chaos/bubble"
	"github.com/vipkv/vipkv/kv/client"
)

func TestCredentialInUseIsAnnouncedBeforeItExpires(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		ctx, owner := t.Context(), client.Owner{Tenant: "acme"}
		c := sure(bubble.New(ctx, 1, options(t)))(t)
		defer func() { must(t, c.Close()) }()
		acme, admin := sure(c.Tenant(ctx, "acme"))(t), sure(c.Admin(ctx))(t)
		limits := client.CredentialLimits{ValidFor: 140 * time.Second}
		used := sure(admin.CreateLimitedCredential(ctx, owner, "web", limits))(t)
		sure(admin.CreateLimitedCredential(ctx, owner, "spare", limits))(t)
		put := func() { sure(acme.WithCredential(used.Credential).Put(ctx, []byte("k"), nil, client.PutOptions{}))(t) }
		wantAfter := func(d time.Duration, want int) {
			t.Helper()
			time.Sleep(d)
			s := sure(admin.Status(ctx))(t)
			if len(s.ExpiringCredentials) != want || strings.Count(strings.Join(s.Warnings, "\n"), `("web") of tenant acme`) != want {
				t.Fatalf("want %d, got %v and %q", want, s.ExpiringCredentials, s.Warnings)
			}
			for _, listed := range sure(admin.ListCredentials(ctx, owner))(t) {
				if listed.NeedsReplacement != (want == 1 && listed.Id == used.Info.Id) {
					t.Fatalf("the list has %v", listed)
				}
			}
		}
		put()
		wantAfter(106*time.Second, 0)
		put()
		wantAfter(31*time.Second, 1)
		must(t, admin.RevokeCredential(ctx, owner, used.Info.Id))
		wantAfter(31*time.Second, 0)
	})
}
