package herd

import (
	"testing"

	"github.com/vipkv/vipkv/proto/rpcerr"
)

func TestLostAndDoubledMessagesAreFound(t *testing.T) {
	for result, allowed := range map[error][3]bool{
		nil:                           {false, true, false},
		rpcerr.Ambiguous("no answer"): {true, true, false},
		rpcerr.Overloaded("busy", 0):  {true, false, false},
	} {
		for n, ok := range allowed {
			if err := checkCopies([]write{{err: result}}, map[string]int{"0": n}); (err == nil) != ok {
				t.Errorf("%d copies after the result %v: %v", n, result, err)
			}
		}
	}
}
