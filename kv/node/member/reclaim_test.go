package member

import (
	"context"
	"strconv"
	"strings"
	"testing"
	"time"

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
	of         []string
	dataStarts string // the start keys of the compacted data
	paced      bool   // of the latest compaction
}

func (e *compactions) Compact(_ context.Context, s engine.Span, paced bool) (time.Duration, error) {
	e.paced = paced
	what := "data"
	start, _, err := keys.ParseData(s.Start)
	if err != nil {
		what = "log"
	}
	e.dataStarts += string(start)
	e.of = append(e.of, what)
	return 0, nil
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
		c := &collector{store: calls, engine: e, wait: wait.Real{}, monotonicMs: func() int64 { return 60_000 },
			peaks: map[proto.RangeID]peak{2: {bytes: 100 << 20, epochVersion: 1}}}
		if err := c.reclaim(t.Context()); err != nil || strings.Join(e.of, " ") != tc.want {
			t.Errorf("%+v: compacted %q, %v", tc, e.of, err)
		}
		if e.of != nil && e.paced != (tc.free == 900) {
			t.Errorf("%+v: paced %v", tc, e.paced)
		}
	}
}

// Each case lists a replica's sizes in MiB, one for each check. A star marks a check that compacts it.
func TestReclaimCopiesDataThatIsBeingDeleted(t *testing.T) {
	for name, tc := range map[string]struct {
		freeMiB, secondsApart int64
		sizes, otherSizes     string // otherSizes, if not empty, are those of a second replica
	}{
		"waits for the end":  {900, 60, "100 70 40 15 5 5* 5", ""},
		"a gap is no end":    {900, 2, "100 40 40 30 30 30 30*", ""},
		"new data ends it":   {900, 60, "100 40 30 31* 31", ""},
		"not for ever":       {900, 200, "100 90 49 48 47* 46 46", ""},
		"each wait is new":   {900, 200, "100 49 48 47* 19 18 17*", ""},
		"not on a low disk":  {150, 60, "100 70* 40* 39", ""},
		"not if it recovers": {900, 60, "100 40 90 90", ""},
		"waits for others":   {900, 60, "100 40 40 40 40*", "100 90 80 70 70"},
	} {
		e, calls, nowMs := &compactions{}, &raftstore.Calls{}, int64(0)
		calls.SetSpace(raftstore.Space{
			TotalBytes: 1 << 30, FreeBytes: uint64(tc.freeMiB) << 20, ReserveBytes: 80 << 20})
		c := &collector{store: calls, engine: e, wait: wait.Real{},
			monotonicMs: func() int64 { return nowMs }}
		setSize := func(id proto.RangeID, mib string) {
			size, _ := strconv.ParseUint(mib, 10, 64)
			desc := &internalpb.Descriptor{Epoch: &internalpb.Epoch{Version: 1}}
			dispatch(calls, &replica.Effects{
				Statuses: []replica.Status{{Range: id, Bytes: size << 20, Descriptor: desc}}})
		}
		for i, field := range strings.Fields(tc.sizes) {
			size, want := strings.CutSuffix(field, "*")
			setSize(2, size)
			if tc.otherSizes != "" {
				setSize(3, strings.Fields(tc.otherSizes)[i])
			}
			e.of, nowMs = nil, nowMs+tc.secondsApart*1000
			if err := c.reclaim(t.Context()); err != nil || (e.of != nil) != want {
				t.Errorf("%s, check %d: compacted %q, %v", name, i, e.of, err)
			}
		}
	}
}

// Each part of the split is compacted once, as soon as the disk has room for its current size.
func TestSplitCancelsWaitingCompaction(t *testing.T) {
	e, calls, nowMs := &compactions{}, &raftstore.Calls{}, int64(0)
	c := &collector{store: calls, engine: e, wait: wait.Real{},
		monotonicMs: func() int64 { return nowMs }}
	status := func(id proto.RangeID, version, mib uint64, start, end string) replica.Status {
		return replica.Status{Range: id, Bytes: mib << 20, Descriptor: &internalpb.Descriptor{
			Start: []byte(start), End: []byte(end), Epoch: &internalpb.Epoch{Version: version}}}
	}
	check := func(freeMiB uint64, wantStarts string, changed ...replica.Status) {
		t.Helper()
		calls.SetSpace(raftstore.Space{
			TotalBytes: 1 << 30, FreeBytes: freeMiB << 20, ReserveBytes: 80 << 20})
		dispatch(calls, &replica.Effects{Statuses: changed})
		e.dataStarts, nowMs = "", nowMs+60_000
		if err := c.reclaim(t.Context()); err != nil || e.dataStarts != wantStarts {
			t.Errorf("compacted the ranges at %q, want %q: %v", e.dataStarts, wantStarts, err)
		}
	}
	check(900, "", status(2, 1, 100, "a", "x"))
	check(900, "", status(2, 1, 10, "a", "x"))
	check(70, "m", status(2, 2, 80, "a", "m"), status(3, 2, 5, "m", "x"), status(4, 1, 5, "x", ""))
	check(70, "")
	check(70, "a", status(2, 2, 40, "a", "m"))
	check(900, "")
}

// dispatch carries out effects that need no disk and no network.
func dispatch(calls *raftstore.Calls, e *replica.Effects) {
	calls.Dispatch(e, raftstore.Outlets{Write: func([]replica.LogStep, replica.LogStep) bool { return true }})
}
