package coordinator_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// A Commit is refused because a stream has its client id. The stream forgets that id a moment later, and a delayed
// earlier attempt commits. The refusal counted as proof that the request has no effect.
func TestRefusedCommitTakesEffectAfterClientIDExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newStreamWorld(t)
		w.commit(appending(write(1, "a", "1"), "s", "id", "x"))
		time.Sleep((mvcc.RequestWindowMillis+mvcc.RequestAheadMillis)*time.Millisecond - time.Second)
		r := appending(write(2, "a", "2"), "s", "id", "x")
		_, refusal := w.try(r)
		time.Sleep(2 * time.Second)
		w.commit(r) // the earlier attempt arrives
		if refusal == nil || rpcerr.ProvesNoEffect(refusal, r) {
			t.Errorf("%v counts as final, but the key has %q and the stream %q", refusal, w.read("a"), w.bodies("s"))
		}
	})
}

// A Commit without mutations is refused because its first stream has the records and its second stream does not. The
// refusal names the second stream, but it ends when the first stream forgets the client id.
func TestRefusedCommitTakesEffectAfterFirstStreamForgets(t *testing.T) {
	for name, newWorld := range map[string]func(*testing.T) *world{"one range": newWorld, "two": newStreamWorld} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t)
				w.commit(appending(write(1, "", ""), "s", "id", "x"))
				time.Sleep((mvcc.RequestWindowMillis+mvcc.RequestAheadMillis)*time.Millisecond - time.Second)
				r := appending(appending(write(2, "", ""), "s", "id", "x"), "t", "", "y")
				_, refusal := w.try(r)
				time.Sleep(2 * time.Second)
				w.commit(r) // the earlier attempt arrives
				if refusal == nil || rpcerr.ProvesNoEffect(refusal, r) {
					t.Errorf("%v counts as final, but the streams have %q and %q", refusal, w.bodies("s"), w.bodies("t"))
				}
			})
		})
	}
}
