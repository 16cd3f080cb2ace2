package tenant_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/kv/tenant"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// A lost or stolen credential of an administrator can be replaced. Whatever administrators do, even concurrently, one
// working credential remains.
func TestNoAdministratorIsLeft(t *testing.T) {
	f := newFixture(t, nil)
	admins := make([]tenant.Credential, 2)
	for i := range admins {
		var err error
		if admins[i], err = f.registry.BootstrapAdmin(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	revoke := func(which, by tenant.Credential) error {
		return f.registry.RevokeCredential(t.Context(), proto.SystemTenant, which.KeyID(), by.KeyID())
	}
	var own *tenant.OwnCredentialError
	if err := revoke(admins[0], admins[0]); !errors.As(err, &own) || status.Code(err) != codes.FailedPrecondition {
		t.Errorf("its own: %v", err)
	}
	// Each call reads that the other credential exists before either has revoked one.
	var both sync.WaitGroup
	both.Add(2)
	f.kv.Before = func(_ context.Context, method, _ string) error {
		if method == "Commit" {
			both.Done()
			both.Wait()
		}
		return nil
	}
	errs := make([]error, 2)
	var wg sync.WaitGroup
	for i := range errs {
		wg.Go(func() { errs[i] = revoke(admins[i], admins[1-i]) })
	}
	wg.Wait()
	f.kv.Before = nil
	if left, err := f.registry.Credentials(t.Context(), proto.SystemTenant); err != nil || len(left) != 1 ||
		(errs[0] == nil) == (errs[1] == nil) {
		t.Errorf("%v are left, %v; %v", left, err, errs)
	}
}

// The calls of a suspended tenant get an error with its state, and so does the loader of its keys, until the tenant
// is resumed. Meanwhile its credentials can be replaced.
func TestSuspendedTenant(t *testing.T) {
	f := newFixture(t, nil)
	_, credential := f.create(t, "acme")
	refused := func(state string) {
		t.Helper()
		var door, keys *rpcerr.TenantStateError
		_, err := f.auth.Authenticate(t.Context(), credential.Reveal())
		if !errors.As(err, &door) || proto.Word(door.Phase) != state {
			t.Errorf("%s: %v", state, err)
		}
		if _, err := f.registry.KeysOf(t.Context(), 1); !errors.As(err, &keys) || proto.Word(keys.Phase) != state {
			t.Errorf("%s: %v", state, err)
		}
	}
	for range 2 { // suspending again is harmless
		if r, err := f.registry.Suspend(t.Context(), "acme"); err != nil || proto.Word(r.Phase) != "suspended" {
			t.Fatalf("%v, %v", r, err)
		}
	}
	refused("suspended")
	if _, _, err := f.registry.CreateCredential(t.Context(), 1, ""); err != nil {
		t.Error(err)
	}
	f.advance(t, 5*time.Second)
	if _, err := f.registry.Resume(t.Context(), "acme"); err != nil {
		t.Fatal(err)
	}
	if _, err := f.auth.Authenticate(t.Context(), credential.Reveal()); err != nil {
		t.Error(err)
	}
	if _, err := f.registry.Delete(t.Context(), "acme"); err != nil {
		t.Fatal(err)
	}
	f.advance(t, 5*time.Second)
	refused("deleting")
	var deleting *tenant.DeletingError
	if _, err := f.registry.Resume(t.Context(), "acme"); !errors.As(err, &deleting) {
		t.Errorf("resumed: %v", err)
	}
	if _, err := f.registry.OwnerOf(t.Context(), "acme", false); !errors.As(err, &deleting) {
		t.Errorf("may get credentials: %v", err)
	}
}

// After a change of state with an unknown outcome, the record is read, and the change is repeated if it had no effect.
func TestSuspensionWithoutAnAnswer(t *testing.T) {
	f := newFixture(t, nil)
	f.create(t, "acme")
	lost := rpcerr.Ambiguous("lost the leader")
	f.kv.After = func() error { return lost }
	if r, err := f.registry.Suspend(t.Context(), "acme"); err != nil || proto.Word(r.Phase) != "suspended" {
		t.Errorf("it took effect: %v, %v", r, err)
	}
	f.kv.After = nil
	f.kv.Before = func(_ context.Context, method, _ string) error {
		if method != "Commit" || lost == nil {
			return nil
		}
		err := lost
		lost = nil
		return err
	}
	if r, err := f.registry.Resume(t.Context(), "acme"); err != nil || proto.Word(r.Phase) != "active" {
		t.Errorf("it had none: %v, %v", r, err)
	}
}

// stored is the data of tenants in memory: the number of remaining pieces of each.
type stored struct {
	left    map[proto.TenantID]int
	erased  []string // keys passed to EraseHistory
	refuses proto.TenantID
}

// EraseTenant implements tenant.Data: one piece at a time.
func (s *stored) EraseTenant(_ context.Context, t proto.TenantID, from []byte) ([]byte, uint64, error) {
	if t == s.refuses {
		return nil, 0, errors.New("the range has no leader")
	}
	if n, err := strconv.Atoi(string(from)); len(from) > 0 && (err != nil || n < s.left[t]) {
		return nil, 0, fmt.Errorf("goes on at %s, where %d pieces are left", from, s.left[t])
	}
	if s.left[t]--; s.left[t] == 0 {
		return nil, 10, nil
	}
	return fmt.Append(nil, s.left[t]), 10, nil
}

// EraseHistory implements tenant.Data.
func (s *stored) EraseHistory(_ context.Context, key string) error {
	s.erased = append(s.erased, key)
	return nil
}

// eraser runs an Eraser for a while, as if on the leader of the system range.
func (f *fixture) eraser(t *testing.T, data tenant.Data, leads time.Duration) (forgotten []proto.TenantID) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), leads)
	defer cancel()
	e := tenant.NewEraser(tenant.EraserConfig{KV: f.kv, Data: data, DrainDelay: time.Minute, StepsPerTurn: 2,
		IsLeader: func() bool { return true }, ForgetKeys: func(t proto.TenantID) { forgotten = append(forgotten, t) }})
	if err := e.Run(ctx); err != nil {
		t.Error(err)
	}
	return forgotten
}

// A deleted tenant leaves nothing: its keys are deleted at once, its data when no call can be in flight any more, its
// credentials and its name last. A new tenant may use the name and gets another id. An Eraser continues where another
// one has stopped.
func TestDeletedTenantLeavesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, nil)
		_, credential := f.create(t, "acme")
		f.create(t, "other")
		if r, err := f.registry.Delete(t.Context(), "acme"); err != nil || r.Keys != nil {
			t.Fatalf("%v, %v", r, err)
		}
		data := &stored{left: map[proto.TenantID]int{1: 9, 2: 1}}
		if forgotten := f.eraser(t, data, 50*time.Second); !slices.Contains(forgotten, 1) {
			t.Errorf("the node keeps the keys in memory")
		}
		progress, err := f.registry.Deletions(t.Context())
		if err != nil || len(progress) != 1 || !progress[1].KeysDestroyed || data.left[1] != 9 ||
			!slices.Equal(data.erased, []string{"tenant/id/0000000001"}) {
			t.Fatalf("before the time: %v, %v, %+v", progress, err, data)
		}
		f.eraser(t, data, time.Minute+5*time.Second+8*time.Millisecond) // stops in the middle
		if left := data.left[1]; left == 9 || left == 0 {
			t.Fatalf("%d pieces are left: the next part shows nothing", left)
		}
		f.eraser(t, data, 2*time.Minute)
		if data.left[1] != 0 || data.left[2] != 1 {
			t.Errorf("left %v", data.left)
		}
		items, err := f.kv.Scan(t.Context(), "")
		if err != nil {
			t.Fatal(err)
		}
		for _, item := range items {
			if strings.Contains(item.Key, "0000000001") || strings.Contains(item.Key, "acme") ||
				strings.Contains(item.Key, credential.KeyID()) {
				t.Errorf("%s is left", item.Key)
			}
		}
		if again, _ := f.create(t, "acme"); again.Id != 3 {
			t.Errorf("id %d", again.Id)
		}
	})
}

// While the data of one tenant is unreachable, the deletion of another one continues.
func TestStuckDeletionStopsTheOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, nil)
		for _, name := range []string{"stuck", "acme"} {
			f.create(t, name)
			if _, err := f.registry.Delete(t.Context(), name); err != nil {
				t.Fatal(err)
			}
		}
		data := &stored{left: map[proto.TenantID]int{1: 2, 2: 20}, refuses: 1}
		f.eraser(t, data, 2*time.Minute)
		if progress, err := f.registry.Deletions(t.Context()); err != nil || len(progress) != 1 || progress[1] == nil {
			t.Errorf("%v, %v", progress, err)
		}
		data.refuses = 0
		f.eraser(t, data, 2*time.Minute)
		if progress, err := f.registry.Deletions(t.Context()); err != nil || len(progress) != 0 {
			t.Errorf("%v, %v", progress, err)
		}
	})
}

// If the progress cannot be saved, the Eraser and the Resealer wait for their interval before they try again.
func TestFailedSaveOfProgressIsRetriedWithoutPause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, both, _ := rotated(t)
		f.create(t, "acme")
		_, err := f.registry.Delete(t.Context(), "acme")
		if err := errors.Join(err, f.registry.ActivateRootKey(t.Context(), both.RootKeys()[1])); err != nil {
			t.Fatal(err)
		}
		commits := 0
		f.kv.Before = func(_ context.Context, method, _ string) error {
			if method != "Commit" {
				return nil
			}
			commits++
			return errors.New("the disk is full")
		}
		f.eraser(t, &stored{}, 22*time.Second)
		if commits != 4 {
			t.Errorf("the Eraser made %d attempts in four intervals", commits)
		}
		commits = 0
		ctx, cancel := context.WithTimeout(t.Context(), 22*time.Second)
		defer cancel()
		always := func(string) bool { return true } // so the only commit is the save of the progress
		err = tenant.NewResealer(tenant.ResealerConfig{KV: f.kv, Service: both, Records: &records{f: f},
			IsLeader: func() bool { return true }, SkipRewrite: always,
			UseRootKey: func(string) error { return nil }}).Run(ctx)
		if err != nil || commits != 4 {
			t.Errorf("the Resealer made %d attempts in four intervals: %v", commits, err)
		}
	})
}

// If a deletion gets no answer and the record cannot be read afterwards, the error says that the outcome is unknown.
func TestDeletionTakesEffectDespiteDefiniteError(t *testing.T) {
	f := newFixture(t, nil)
	f.create(t, "acme")
	f.kv.After = func() error {
		f.kv.Before = func(context.Context, string, string) error {
			return rpcerr.Throttled("busy", time.Second)
		}
		return rpcerr.Ambiguous("lost the leader")
	}
	var unknown *rpcerr.AmbiguousError
	if _, err := f.registry.Delete(t.Context(), "acme"); !errors.As(err, &unknown) {
		t.Errorf("the tenant is deleted, but the error is: %v", err)
	}
}

// No client has seen the rows of an incomplete tenant, so they go at once. A load in flight may still write, so its name stays until
// a second pass.
func TestIncompleteTenantIsErasedAtOnceAndAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, nil)
		must(f.registry.BeginRestore(t.Context(), &vipkvpb.BeginRestoreRequest{Name: "copy", Origin: &vipkvpb.TenantOrigin{Kind: "restore"}}))
		must(f.registry.Delete(t.Context(), "copy"))
		data := &stored{left: map[proto.TenantID]int{1: 9}}
		f.eraser(t, data, 6*time.Second)
		if d := must(f.registry.Deletions(t.Context()))[1]; data.left[1] != 0 || d.GetBytesDeleted() != 90 || len(d.Next) > 0 {
			t.Fatalf("%d pieces are left, and the deletion is %v", data.left[1], d)
		}
		late := &lateWrites{stored: &stored{left: map[proto.TenantID]int{1: 1}}, pieces: 3}
		f.eraser(t, late, 2*time.Minute)
		if left := must(f.registry.Deletions(t.Context())); late.left[1] != 0 || len(left) != 0 {
			t.Errorf("%d late pieces are left, and the deletions are %v", late.left[1], left)
		}
	})
}

// lateWrites adds some pieces right after the first pass.
type lateWrites struct {
	*stored
	pieces int
}

func (l *lateWrites) EraseTenant(ctx context.Context, t proto.TenantID, from []byte) ([]byte, uint64, error) {
	next, bytes, err := l.stored.EraseTenant(ctx, t, from)
	if len(next) == 0 {
		l.left[t], l.pieces = l.pieces, 0
	}
	return next, bytes, err
}
