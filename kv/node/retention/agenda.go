package retention

import (
	"bytes"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

const (
	// An agenda looks ahead for lookahead, plus up to lookaheadHours that depend on the range, so that the scans spread.
	lookahead      = 4 * 24 * time.Hour
	lookaheadHours = 72
	// entryBytes is the memory of an entry, without the stream's name.
	entryBytes = 64
)

// agenda says when the streams of one tenant in one range are due. Each stream whose head is not newer than seenUpTo has an
// entry that is not too late, or has no record that expires before scanMs. That holds whoever has led the range meanwhile.
type agenda struct {
	policy
	seenUpTo uint64           // a timestamp; 0 during the first scan
	applied  uint64           // the range's applied index before seenUpTo was taken
	dueMs    map[string]int64 // by name; all are below untilMs
	bytes    int              // of dueMs
	untilMs  int64
	scanMs   int64
	own      bool // a stream has had a retention of its own since the scan
}

func newAgenda(of policy, id proto.RangeID, nowMs int64) *agenda {
	ahead := lookahead + time.Duration(id%lookaheadHours)*time.Hour
	return &agenda{policy: of, dueMs: map[string]int64{}, untilMs: nowMs + ahead.Milliseconds(), scanMs: math.MaxInt64}
}

// note enters what a command has found.
func (a *agenda) note(s *internalpb.StreamExpiry) {
	a.own = a.own || s.Own
	a.set(string(s.Stream), s.DueMs)
}

func (a *agenda) set(name string, dueMs int64) {
	if _, ok := a.dueMs[name]; ok {
		delete(a.dueMs, name)
		a.bytes -= len(name) + entryBytes
	}
	if dueMs >= a.untilMs {
		a.scanMs = min(a.scanMs, dueMs)
	} else if dueMs != 0 {
		a.dueMs[name] = dueMs
		a.bytes += len(name) + entryBytes
	}
}

// shrink leaves the later half of the entries to the next scan, until the rest fits.
func (a *agenda) shrink(bytesMax int) {
	for a.bytes > bytesMax {
		all := a.dueMs
		a.untilMs = slices.Sorted(maps.Values(all))[len(all)/2]
		a.dueMs, a.bytes = map[string]int64{}, 0
		for name, dueMs := range all {
			a.set(name, dueMs)
		}
	}
}

// due returns the streams that are due, in order.
func (a *agenda) due(nowMs int64) (names [][]byte) {
	for name, dueMs := range a.dueMs {
		if dueMs <= nowMs {
			names = append(names, []byte(name))
		}
	}
	slices.SortFunc(names, bytes.Compare)
	return names
}
