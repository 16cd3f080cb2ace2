package txn

import (
	"errors"
	"testing"
	"time"

	"github.com/vipkv/vipkv/proto/rpcerr"
)

// A sender's share may have been used up only by another write of the group. If the group fails, the sender must not be told
// to wait for days (I4).
func TestLongThrottleFailsWithItsGroup(t *testing.T) {
	lost, busy := errors.New("the proposal was lost"), rpcerr.Throttled("busy", time.Millisecond)
	long := &write{err: rpcerr.Throttled("the share is used up", 7*24*time.Hour), done: make(chan struct{})}
	short := &write{err: busy, done: make(chan struct{})}
	new(lane).answer(lost, long, short)
	if !errors.Is(long.err, lost) || !errors.Is(short.err, busy) {
		t.Errorf("the long pause has become %v, and the short one %v", long.err, short.err)
	}
}
