package tenant_test

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// A revoked credential was accepted for up to 30 s if its lookup was slow, although the node reached the system range.
func TestSlowLookupAcceptsRevokedCredential(t *testing.T) {
	for _, latency := range []time.Duration{350 * time.Millisecond, 1900 * time.Millisecond} {
		for idle := 5 * time.Second; idle < 30*time.Second; idle += 700 * time.Millisecond {
			synctest.Test(t, func(t *testing.T) {
				err := useAfterRevocation(t, latency, idle)
				if status.Code(err) != codes.Unauthenticated {
					t.Errorf("%v after the revocation, with reads of %v: %v", idle, latency, err)
				}
			})
		}
	}
}

// useAfterRevocation revokes a cached credential, makes all reads slow, and uses the credential after an idle time.
func useAfterRevocation(t *testing.T, latency, idle time.Duration) error {
	f := newFixture(t, nil)
	_, revoked := f.create(t, "acme")
	_, caller := f.create(t, "other")
	var slow atomic.Bool
	f.kv.Before = func(context.Context, string, string) error {
		if slow.Load() {
			time.Sleep(latency)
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
	slow.Store(true)
	time.Sleep(idle)
	defer time.Sleep(2 * latency) // the lookup ends
	return f.authenticate(t, revoked)
}
