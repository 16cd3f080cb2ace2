package monitor

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"

	"github.com/vipkv/vipkv/proto"
)

// The local answer may wait for the file of the call log.
func TestTheAskingNodeCanBeSilentToo(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &Server{Local: &Monitor{}, Others: func() map[proto.NodeID]func() (grpc.ClientConnInterface, error) { return nil }}
		began := time.Now()
		_, silent, err := ask(t.Context(), s, 0, func(ctx context.Context) (int, error) { <-ctx.Done(); return 0, ctx.Err() }, nil)
		if took := time.Since(began); err != nil || len(silent) != 1 || took != answerTimeout {
			t.Errorf("after %v: got %v, %v", took, silent, err)
		}
	})
}
