package pairs_test

import (
	"errors"
	"testing"
	"time"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/rpcerr"
)

// A power loss closes no connection, so the next write is sent, and its attempt ends with a reset. The client cannot tell
// whether the node had executed it. A retry settles that, unless the cluster's time has left the id's window meanwhile.
func TestWriteAcrossAPowerLossAndAClockJump(t *testing.T) {
	for jump, inDoubt := range map[time.Duration]bool{5 * time.Minute: false, time.Hour: true} {
		t.Run(jump.String(), func(t *testing.T) {
			inBubble(t, func(t *testing.T) {
				p := newPaired(t, 1)
				p.put("k", "before") // with a fresh route, no look-up finds the dead connection first
				p.east.SetClock(1, jump)
				p.east.restart()
				_, err := p.bank.Put(t.Context(), []byte("k"), []byte("across"), client.PutOptions{})
				_, ambiguous := errors.AsType[*rpcerr.AmbiguousError](err)
				_, expired := errors.AsType[*rpcerr.RequestOutsideWindowError](err)
				if (err != nil) != inDoubt || (ambiguous && expired) != inDoubt {
					t.Errorf("the first write ends with %v", err)
				}
				p.put("k", "after")
			})
		})
	}
}
