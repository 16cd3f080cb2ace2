package coordinator_test

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
)

func writesPrimary(cmd *mvcc.Command) bool {
	r, ok := cmd.Message.(*internalpb.PrewriteRequest)
	return ok && r.Part.RequestId != nil
}

// The prewrite of the primary key takes twice the time to live, and a reader waits for the other key.
func TestSlowTransactions(t *testing.T) {
	for name, c := range map[string]struct {
		twoRounds, heartbeatsLost bool
		attempts                  int32
		read                      string
	}{
		"heartbeats keep it alive":             {true, false, 1, "1"},
		"without them the reader aborts it":    {true, true, 2, ""},
		"one round falls back to two and ends": {false, false, 2, ""},
	} {
		synctest.Test(t, func(t *testing.T) {
			w, r := newWorld(t), write(1, "ab", "1")
			if c.twoRounds {
				checked(r, "c", 0)
			}
			var attempts atomic.Int32
			slow := w.coordinator(intercepted{w, func(cmd *mvcc.Command) error {
				if writesPrimary(cmd) {
					attempts.Add(1)
					time.Sleep(6 * time.Second)
				}
				if _, ok := cmd.Message.(*internalpb.KeepAliveRequest); ok && c.heartbeatsLost {
					return errDead
				}
				return nil
			}})
			read := make(chan string)
			time.AfterFunc(time.Second, func() { read <- w.read("b") })
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			_, err := slow.Commit(ctx, tenant, r)
			if got := <-read; err != nil || got != c.read || attempts.Load() != c.attempts || w.readAll() != "11" {
				t.Errorf("%s: %d attempts, %v; read %q, then %q", name, attempts.Load(), err, got, w.readAll())
			}
			slow.Drain()
			w.checkClean()
		})
	}
}

// A coordinator fails after some heartbeats, before it has written its list of keys. The first reader removes all its
// intents from the range, within the time to live and a second.
func TestIntentsWithoutAPrimaryKeyGoTogether(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, r := newWorld(t), write(1, "a", "1")
		for i := range 1000 {
			r.Mutations = append(r.Mutations, &vipkvpb.Mutation{Key: fmt.Appendf(nil, "b%0300d", i)})
		}
		death := time.Now().Add(5 * time.Second)
		dead := w.coordinator(intercepted{w, func(cmd *mvcc.Command) error {
			if writesPrimary(cmd) {
				time.Sleep(time.Until(death))
			}
			if time.Now().Before(death) {
				return nil
			}
			return errDead
		}})
		_, _ = dead.Commit(t.Context(), tenant, r)
		dead.Drain()
		w.read(string(r.Mutations[500].Key))
		if took := time.Since(death); took > 4*time.Second {
			t.Errorf("the read took %s", took)
		}
		w.checkClean()
	})
}
