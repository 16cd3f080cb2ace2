package tenant_test

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// A revoked credential was accepted for up to 30 s if its lookup was slow, although the node reached the system range.
func TestSlowLookupAcceptsRevokedCredential(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, nil)
		_, revoked := f.create(t, "acme")
		_, caller := f.create(t, "other")
		f.kv.Before = func(_ context.Context, _, key string) error {
			if strings.HasPrefix(key, "apikey/") {
				time.Sleep(350 * time.Millisecond)
			}
			return nil
		}
		f.run(t)
		if err := f.authenticate(t, revoked); err != nil {
			t.Fatal(err)
		}
		err := f.registry.RevokeCredential(t.Context(), 1, revoked.KeyID(), caller.KeyID())
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(4700 * time.Millisecond)
		if err := f.authenticate(t, revoked); status.Code(err) != codes.Unauthenticated {
			t.Errorf("5 s after the revocation: %v", err)
		}
		time.Sleep(time.Second) // the lookup ends
	})
}

// After two changes of another tenant, a cached credential was refused as soon as the system range was unreachable.
func TestTwoRevisionsEndTheGrace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, nil)
		_, credential := f.create(t, "acme")
		f.create(t, "other")
		away := f.canHang()
		f.run(t)
		if err := f.authenticate(t, credential); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		if _, err := f.registry.Suspend(t.Context(), "other"); err != nil {
			t.Fatal(err)
		}
		time.Sleep(1500 * time.Millisecond)
		if _, err := f.registry.Resume(t.Context(), "other"); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		away.Store(true)
		time.Sleep(10 * time.Second)
		if err := f.authenticate(t, credential); err != nil {
			t.Errorf("during the grace period: %v", err)
		}
		time.Sleep(20 * time.Second)
		if err := f.authenticate(t, credential); err == nil {
			t.Error("accepted after the grace period")
		}
		time.Sleep(4 * time.Second) // the lookup ends
	})
}
