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

	"github.com/vipkv/vipkv/proto/authz"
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
