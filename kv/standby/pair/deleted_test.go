package pair

import (
	"testing"

	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

func TestADeletionWithoutAGenerationCountsByItsTime(t *testing.T) {
	p := &record{Generation: 4, At: uint64(proto.MakeTimestamp(2000, 0))}
	for ms, want := range map[int64]bool{1000: true, 3000: false} {
		if got := predates(&internalpb.DeletedKeysRecord{DeletedMs: ms}, p); got != want {
			t.Errorf("a deletion at %d predates the switch: got %t", ms, got)
		}
	}
}
