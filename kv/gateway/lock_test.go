package gateway

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/vipkv/vipkv/kv/gateway/admission"
	"github.com/vipkv/vipkv/proto/authz"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/reqid"
	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// lock calls Lock for the key "k". Owners with smaller numbers are older.
func (s *oneStore) lock(ctx context.Context, owner int64, release bool) bool {
	id := reqid.New(owner, [reqid.Length]byte{})
	resp, err := s.Lock(ctx, &vipkvpb.LockRequest{Key: []byte("k"), Owner: &vipkvpb.RequestId{Id: id[:]}, Release: release})
	if err != nil {
		s.t.Fatal(err)
	}
	return resp.Held
}

// The oldest waiting owner gets a lock when it is released, or soon after its time is over.
func TestLockGoesToTheOldestOwner(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, began, turns := newOneStore(t), time.Now(), make(chan string, 4)
		for _, owner := range []int64{9, 3, 1, 2} {
			go func() {
				for !s.lock(s.ctx, owner, false) {
				}
				got := time.Since(began)
				if owner != 1 { // this one dies
					time.Sleep(300 * time.Millisecond)
					s.lock(s.ctx, owner, true)
				}
				turns <- fmt.Sprint(owner, " at ", got)
			}()
			time.Sleep(10 * time.Millisecond)
		}
		got := []string{<-turns, <-turns, <-turns, <-turns}
		slices.Sort(got)
		if want := "1 at 300ms, 2 at 1.51s, 3 at 1.81s, 9 at 0s"; strings.Join(got, ", ") != want {
			t.Errorf("%q, want %s", got, want)
		}
	})
}

// Owners at the back of a long queue have to call again less often than those at its front.
func TestLongQueueForALockCallsLessOften(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, returned := newOneStore(t), make(chan bool, 10)
		s.lock(s.ctx, 1, false)
		for owner := range int64(10) {
			go func() { returned <- s.lock(s.ctx, 2+owner, false) }()
			synctest.Wait()
		}
		for _, want := range []int{4, 10} {
			if time.Sleep(400 * time.Millisecond); len(returned) != want {
				t.Errorf("%d calls have returned, want %d", len(returned), want)
			}
		}
	})
}

func TestLockHoldsUpOnlyOtherOwners(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, began := newOneStore(t), time.Now()
		p, _ := authz.NewPrincipal(storeTenant+1, authz.RoleTenant)
		first, again := s.lock(s.ctx, 1, false), s.lock(s.ctx, 1, false)
		neighbour := s.lock(context.WithValue(s.ctx, callerKey{}, &caller{principal: p}), 2, false)
		s.commit(puts("k"))
		if !first || !again || !neighbour || time.Since(began) != 0 {
			t.Errorf("held: %v, again %v, by another tenant %v, after %s", first, again, neighbour, time.Since(began))
		}
		if s.lock(s.ctx, 2, true); s.lock(s.ctx, 2, false) {
			t.Error("another owner has released the lock")
		}
		if s.lock(s.ctx, 1, true); !s.lock(s.ctx, 3, false) {
			t.Error("the lock went to an owner that waits no more")
		}
		if _, err := s.Lock(s.ctx, &vipkvpb.LockRequest{Key: []byte("k")}); !errors.As(err, new(*rpcerr.InvalidArgumentError)) {
			t.Errorf("without an owner: %v", err)
		}
	})
}

// Three owners wait for each other in a cycle over two ranges, and a fourth waits for one of them. Only the youngest
// in the cycle gets an error, long before a lock expires.
func TestDeadlockNamesItsCycle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, began, ends := newOneStore(t), time.Now(), make(chan string, 4)
		s.split(keys.Plain(storeTenant, []byte("b")))
		for n, pair := range []string{"ab", "bc", "ca", "da"} {
			id := reqid.New(int64(n+1), [reqid.Length]byte{})
			owner, has, wants := &vipkvpb.RequestId{Id: id[:]}, []byte(pair[:1]), []byte(pair[1:])
			go func() {
				_, err := s.Lock(s.ctx, &vipkvpb.LockRequest{Key: has, Owner: owner})
				time.Sleep(time.Millisecond)
				for resp := new(vipkvpb.LockResponse); err == nil && !resp.Held; {
					resp, err = s.Lock(s.ctx, &vipkvpb.LockRequest{Key: wants, Owner: owner, Holds: [][]byte{has}})
				}
				end := ""
				if dead, ok := errors.AsType[*rpcerr.DeadlockError](err); ok {
					for _, w := range dead.Cycle {
						end += fmt.Sprintf("%d>%s ", reqid.ID(w.Owner).Millis(), w.Key)
					}
				} else if err != nil {
					end = err.Error()
				}
				for _, key := range [][]byte{has, wants} {
					_, _ = s.Lock(s.ctx, &vipkvpb.LockRequest{Key: key, Owner: owner, Release: true})
				}
				ends <- end
			}()
		}
		got := <-ends + <-ends + <-ends + <-ends
		if took := time.Since(began); got != "3>a 1>b 2>c " || took > 200*time.Millisecond {
			t.Errorf("%q after %s", got, took)
		}
	})
}

// While the greatest number of calls wait for a lock, its owner can take another lock, commit and release.
func TestLockWaitersDoNotThrottleTheOwner(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		control := testControl(t, func(c *admission.Config) { c.RequestsMax, c.DeadlineMax = 8, time.Minute })
		// admitted starts a call that lasts for a second.
		admitted := func(method string, request any) bool {
			ended := make(chan error, 1)
			go func() {
				call := admission.Call{Method: "/vipkv.v1.KV/" + method, Credential: "tenant7"}
				ended <- control.Do(t.Context(), call, func(_ context.Context, s *admission.Share) error {
					err := chargeExpected(s, request)
					if err == nil {
						time.Sleep(time.Second)
					}
					return err
				})
			}()
			synctest.Wait()
			return len(ended) == 0
		}
		for range 2 { // the second round shows that the first has released its charges
			for i := range 6 {
				if got := admitted("Lock", &vipkvpb.LockRequest{}); got != (i < 4) {
					t.Errorf("waiter %d is admitted: %v", i, got)
				}
			}
			if !admitted("Lock", &vipkvpb.LockRequest{Holds: [][]byte{{'k'}}}) ||
				!admitted("Commit", &vipkvpb.CommitRequest{}) || !admitted("Lock", &vipkvpb.LockRequest{Release: true}) {
				t.Error("a call of the owner is refused")
			}
			time.Sleep(2 * time.Second)
		}
	})
}
