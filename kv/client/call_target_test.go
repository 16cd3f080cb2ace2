package client

import (
	"testing"
	"time"

	"github.com/vipkv/vipkv/proto/rpcerr"
)

func TestShedRetryLeavesAnUnknownOutcomeUnknown(t *testing.T) {
	for _, maybeDone := range []bool{false, true} {
		state := &callState{maybeDone: maybeDone, lastErr: rpcerr.Overloaded("overloaded", time.Second)}
		err := new(Client).finalError(t.Context(), call{name: "put", writes: true}, state, false)
		if rpcerr.IsOverloaded(err) == maybeDone || isAmbiguous(err) != maybeDone {
			t.Errorf("an earlier attempt may have taken effect: %v; the call ends with %v", maybeDone, err)
		}
	}
}
