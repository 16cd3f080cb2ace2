package bubble_test

import (
	"errors"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/rpcerr"
)

// refusedWithin waits until two calls in a row fail with an expected error, and fails the test if that takes longer
// than most.
func (w *world) refusedWithin(cl *client.Client, most time.Duration, good func(error) bool) {
	w.t.Helper()
	began := time.Now()
	for refusals := 0; refusals < 2; w.sleep(100 * time.Millisecond) {
		_, err := cl.Get(w.t.Context(), []byte("k"))
		switch {
		case err == nil || errors.Is(err, client.ErrNotFound):
			refusals = 0
		case good(err):
			refusals++
		default:
			w.t.Fatal(err)
		}
		if took := time.Since(began); took > most+200*time.Millisecond {
			w.t.Fatalf("the call is answered after %v: %v", took, err)
		}
	}
}

// A tenant could not be stopped when it harmed others or its credential was stolen, and could not be deleted when it
// had left. The check covers all nodes.
func TestTenantIsStoppedAndDeleted(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		w := newWorld(t, 3, options(t))
		ctx := t.Context()
		admin, err := w.Admin(ctx)
		must(t, err)
		acme, err := w.Tenant(ctx, "acme")
		must(t, err)
		w.fill(acme, "k", 5<<20)
		info, err := admin.GetTenant(ctx, "acme")
		must(t, err)
		_, err = w.Split(ctx, "acme", []byte("k/000100"))
		must(t, err)

		state := func(want string) func(error) bool {
			return func(err error) bool {
				var s *rpcerr.TenantStateError
				return errors.As(err, &s) && proto.Word(s.Phase) == want
			}
		}
		_, err = admin.SuspendTenant(ctx, "acme")
		must(t, err)
		w.refusedWithin(acme, 5*time.Second, state("suspended"))
		_, err = admin.ResumeTenant(ctx, "acme")
		must(t, err)
		w.sleep(5 * time.Second)
		_, err = acme.Get(ctx, []byte("k/000001"))
		must(t, err)

		of := client.Owner{Tenant: "acme"}
		list, err := admin.ListCredentials(ctx, of)
		must(t, err)
		made, err := admin.CreateCredential(ctx, of, "after the theft")
		must(t, err)
		must(t, admin.RevokeCredential(ctx, of, list[0].Id))
		w.refusedWithin(acme, 5*time.Second, func(err error) bool { return status.Code(err) == codes.Unauthenticated })
		acme, err = w.Open(made.Credential)
		must(t, err)
		_, err = acme.Get(ctx, []byte("k/000001"))
		must(t, err)

		_, err = admin.DeleteTenant(ctx, "acme")
		must(t, err)
		w.refusedWithin(acme, 5*time.Second, state("deleting"))
		w.PowerLoss(w.leader())
		w.sleep(10 * time.Second)
		w.mend()
		for deadline := time.Now().Add(10 * time.Minute); ; w.sleep(time.Second) {
			now, err := admin.GetTenant(ctx, "acme")
			if status.Code(err) == codes.NotFound {
				break
			}
			if time.Now().After(deadline) {
				t.Fatalf("not deleted: %v, %v", now, err)
			}
		}
		again, _, err := admin.CreateTenant(ctx, "acme")
		must(t, err)
		if again.Id == info.Id {
			t.Errorf("the new tenant has the old id %d", info.Id)
		}
		w.finish(500) // the load of another tenant went on
		for n := 1; n <= w.Len(); n++ {
			left, err := w.CountVersions(n, proto.TenantID(info.Id))
			if err != nil || left != 0 {
				t.Errorf("node %d holds %d versions of the deleted tenant: %v", n, left, err)
			}
		}
	})
}

// With a node's stolen data and keyfile a thief could pose as a node forever, because the authority that clients
// trust could not be replaced. During the replacement clients with old and with new credentials must work.
func TestStolenAuthorityIsReplaced(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		w := newWorld(t, 3, options(t))
		ctx := t.Context()
		admin, err := w.Admin(ctx)
		must(t, err)
		_, old, err := admin.CreateTenant(ctx, "acme")
		must(t, err)
		get := func(credential string) error { // by a new connection
			cl, err := w.Open(credential)
			must(t, err)
			_, err = cl.Get(ctx, []byte("k"))
			if errors.Is(err, client.ErrNotFound) {
				return nil
			}
			return err
		}
		before, err := admin.Authority(ctx)
		must(t, err)
		now, err := admin.ReplaceAuthority(ctx)
		must(t, err)
		if now.OldFingerprint != before.Fingerprint || now.Fingerprint == before.Fingerprint || now.OldCredentials != 3 {
			t.Errorf("%v, before that %v", now, before)
		}
		if _, err := admin.ReplaceAuthority(ctx); status.Code(err) != codes.FailedPrecondition {
			t.Errorf("replaced twice: %v", err)
		}
		issue := func() string {
			made, err := admin.CreateCredential(ctx, client.Owner{Tenant: "acme"}, "")
			must(t, err)
			return made.Credential
		}
		must(t, get(issue())) // issued by the old authority, because not all nodes have a certificate of the new one yet
		w.sleep(3 * time.Minute)
		fresh := issue()
		must(t, get(old))
		must(t, get(fresh))
		w.PowerLoss(w.leader())
		w.sleep(5 * time.Second)
		w.mend()
		if _, err := admin.EndAuthority(ctx); status.Code(err) != codes.FailedPrecondition {
			t.Errorf("an administrator locks himself out: %v", err)
		}
		made, err := admin.CreateCredential(ctx, client.Owner{Admin: true}, "")
		must(t, err)
		successor, err := w.Open(made.Credential)
		must(t, err)
		_, err = successor.Admin().EndAuthority(ctx)
		must(t, err)
		w.sleep(3 * time.Minute)
		must(t, get(fresh))
		if err := get(old); status.Code(err) != codes.Unauthenticated {
			t.Errorf("a credential for the old authority: %v", err)
		}
		w.finish(500) // clients with open connections go on
	})
}
