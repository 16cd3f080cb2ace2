package mvcc

import (
	"errors"
	"testing"

	"github.com/vipkv/vipkv/proto/rpcerr"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// The keys that a merge adds may belong to a tenant with a barrier, which the walk's safe point ignores.
func TestMergeEndsWalk(t *testing.T) {
	state := &internalpb.RangeState{MergedVersion: 5, Past: &internalpb.Past{SafePoint: 100},
		Desc: &internalpb.Descriptor{Epoch: &internalpb.Epoch{Version: 6}}}
	var stale *rpcerr.StaleEpochError
	if _, _, err := NewWalk(100).ForVersion(4).Step(nil, state); !errors.As(err, &stale) {
		t.Errorf("a walk from before the merge: %v", err)
	}
	if _, done, err := NewWalk(100).ForVersion(5).Step(nil, state); err != nil || !done {
		t.Errorf("a walk from between the merge and a split: %v, %v", done, err)
	}
}
