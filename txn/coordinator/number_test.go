package coordinator_test

import (
	"fmt"
	"math"
	"testing"
	"testing/synctest"
	"time"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// numbers returns a request that adds to the key "k", raises the key "l", and appends to the stream "s".
func numbers(id uint64, add, setMax int64) *vipkvpb.CommitRequest {
	r := appending(write(id, "kl", ""), "s", "", "x")
	r.Mutations[0].Number = &vipkvpb.Mutation_Add{Add: add}
	r.Mutations[1].Number = &vipkvpb.Mutation_SetMax{SetMax: setMax}
	return r
}

func TestNumbersInCommits(t *testing.T) {
	for _, apart := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(t)
			if apart {
				w.split("l")
			}
			for i, c := range []struct {
				r    *vipkvpb.CommitRequest
				want string
			}{
				{numbers(1, 2, 7), "ok 1: 2 7 x"},
				{numbers(2, 3, 5), "ok 2: 5 7 xx"},
				{numbers(1, 2, 7), "duplicate 1: 5 7 xx"},
				{numbers(1, 3, 7), "*rpcerr.RequestReusedError: 5 7 xx"},
				{numbers(1, 2, 8), "*rpcerr.RequestReusedError: 5 7 xx"},
				{numbers(3, math.MaxInt64, 9), "*rpcerr.NotNumberError: 5 7 xx"},
				{write(4, "l", "text"), "ok: 5 text xx"},
				{numbers(5, 1, 9), "*rpcerr.NotNumberError: 5 text xx"},
			} {
				got := fmt.Sprintf("%s: %s %s %s", told(w.try(c.r)), w.read("k"), w.read("l"), w.bodies("s"))
				if got != c.want {
					t.Errorf("apart %v, step %d: %s, want %s", apart, i, got, c.want)
				}
			}
			w.checkClean()
		})
	}
}

func TestRepeatedCommandsAddOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, r := newWorld(t), write(1, "abc", "")
		for _, m := range r.Mutations {
			m.Number = &vipkvpb.Mutation_Add{Add: 1}
		}
		c := w.coordinator(&echoing{world: w})
		_, err := c.Commit(t.Context(), tenant, r)
		c.Drain()
		if got := w.readAll(); got != "111" || err != nil {
			t.Errorf("%s, %v", got, err)
		}
		w.checkClean()
	})
}

// A number that expires between the lock of its key and the commit timestamp counts as 0. One that outlives the commit
// keeps its expiry. Each attempt takes a second.
func TestAddToAnExpiringNumber(t *testing.T) {
	for ttl, want := range map[int64]string{500: "1, 1", 1500: "1, 1", 2500: "6, ", 9000: "6, "} {
		synctest.Test(t, func(t *testing.T) {
			w, first := newStreamWorld(t), write(1, "k", "5")
			first.Mutations[0].TtlMs = ttl
			w.commit(first)
			synctest.Wait() // it is settled
			c := w.coordinator(slowPart{w})
			_, err := c.Commit(t.Context(), tenant, numbers(2, 1, 1))
			got := w.read("k")
			time.Sleep(time.Minute)
			if got += ", " + w.read("k"); got != want || err != nil {
				t.Errorf("a number that lives for %d ms: %q, %v", ttl, got, err)
			}
			c.Drain()
			w.checkClean()
		})
	}
}
