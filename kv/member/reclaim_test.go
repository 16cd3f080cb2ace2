package member

import (
	"context"
	"strings"
	"testing"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/proto/wait"
	"github.com/vipkv/vipkv/raftstore"
	"github.com/vipkv/vipkv/raftstore/engine"
	"github.com/vipkv/vipkv/raftstore/replica"
)

// compactions records whether data or a log was compacted.
type compactions struct {
	engine.Engine
	of []string
}

func (e *compactions) Compact(_ context.Context, s engine.Span) error {
	what := "data"
	if _, _, err := keys.ParseData(s.Start); err != nil {
		what = "log"
	}
	e.of = append(e.of, what)
	return nil
}

// A replica of 100 MiB shrinks, on a disk with a reserve of 80 MiB.
func TestReclaimDoesNotFillTheDisk(t *testing.T) {
	for _, tc := range []struct {
		free, left, log, epoch uint64
		want                   string
	}{
		{100, 80, 5, 1, "data log"},
		{50, 80, 5, 1, "log"},
		{50, 20, 60, 1, "data"},
		{5, 20, 5, 1, ""},
		{900, 80, 5, 1, ""},
		{900, 40, 5, 1, "data log"},
		{900, 40, 5, 2, ""}, // by a split
	} {
		e, calls := &compactions{}, &raftstore.Calls{}
		calls.SetSpace(raftstore.Space{TotalBytes: 1 << 30, FreeBytes: tc.free << 20, ReserveBytes: 80 << 20})
		dispatch(calls, &replica.Effects{Statuses: []replica.Status{{Range: 2, Bytes: tc.left << 20, LogBytes: tc.log << 20,
			Descriptor: &internalpb.Descriptor{Epoch: &internalpb.Epoch{Version: tc.epoch}}}}})
		c := &collector{store: calls, engine: e, wait: wait.Real{}, monotonicMs: func() int64 { return 0 },
			peaks: map[proto.RangeID]peak{2: {100 << 20, 1}}}
		if err := c.reclaim(t.Context()); err != nil || strings.Join(e.of, " ") != tc.want {
			t.Errorf("%+v: compacted %q, %v", tc, e.of, err)
		}
	}
}

// dispatch carries out effects that need no disk and no network.
func dispatch(calls *raftstore.Calls, e *replica.Effects) {
	calls.Dispatch(e, raftstore.Outlets{Write: func([]replica.LogStep, replica.LogStep) bool { return true }})
}
