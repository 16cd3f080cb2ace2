package engine

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/vipkv/vipkv/proto/keys"
)

type countedForeground struct {
	Foreground
	paced, debts int
}

func (f *countedForeground) Guarding() bool { return true }
func (f *countedForeground) PaceTable()     { f.paced++ }
func (f *countedForeground) ReportDebt()    { f.debts++ }

func TestTablesGiveWayOnlyWhileTheyKeepUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, behind := &countedForeground{}, false
		p := tablePace{foreground: func() Foreground { return f }, backlog: func() backlog { return backlog{behind: behind} }}
		want := func(what string, flush bool, paced, debts int) {
			*f = countedForeground{}
			if p.step(flush); *f != (countedForeground{paced: paced, debts: debts}) {
				t.Errorf("%s: %+v", what, *f)
			}
		}
		p.beginFlush(pebble.FlushInfo{InputBytes: 100}, 100)
		want("a flush", true, 1, 0)
		p.ingesting.Add(1)
		want("a flush during an ingestion", true, 0, 0)
		p.ingesting.Add(-1)
		p.hurryFlush()
		want("a flush with a full memtable behind it", true, 0, 0)
		p.beginFlush(pebble.FlushInfo{InputBytes: 200}, 100)
		want("a flush of two memtables", true, 0, 0)
		want("a compaction", false, 1, 0)
		p.beginFlush(pebble.FlushInfo{InputBytes: 100}, 100)
		time.Sleep(flushPacedMax)
		want("a long flush", true, 0, 0)
		behind = true
		want("a compaction that is behind", false, 0, 1)
	})
}

// busyForeground is busy unless idle is set.
type busyForeground struct {
	Foreground
	idle, guarding bool
}

func (f *busyForeground) Busy() bool     { return !f.idle }
func (f *busyForeground) Guarding() bool { return f.guarding }

// Yield lets the first scrub pass, which begins if a test is slow.
func (f *busyForeground) Yield(context.Context) error { return nil }

func TestSpreadCompactionsSpeedUpUntilTheyKeepUp(t *testing.T) {
	for _, c := range []struct {
		what                      string
		idle, guarding, ingesting bool
		threads                   int
		backlog                   backlog
		want                      time.Duration
	}{
		{what: "a deeper level", threads: 4, want: paceWork},
		{what: "the usual compaction", threads: 2, backlog: backlog{sublevels: usualSublevels}, want: paceWork},
		{what: "two more sublevels", threads: 4, backlog: backlog{sublevels: usualSublevels + 2}, want: 4 * paceWork},
		{what: "a large machine", threads: 32, backlog: backlog{sublevels: usualSublevels + 1}, want: 16 * paceWork},
		{what: "an idle node", idle: true},
		{what: "a flood that is held back", guarding: true},
		{what: "an ingestion", ingesting: true},
		{what: "a debt", backlog: backlog{behind: true}},
		{what: "a full disk", backlog: backlog{lowOnSpace: true}},
	} {
		p := tablePace{foreground: func() Foreground { return &busyForeground{idle: c.idle, guarding: c.guarding} }, threads: c.threads,
			backlog: func() backlog { return c.backlog }}
		if c.ingesting {
			p.ingesting.Add(1)
		}
		if got := p.spreadWork(); got != c.want {
			t.Errorf("%s: compactions work for %v between pauses, want %v", c.what, got, c.want)
		}
	}
}

// A purge waits for its compactions, so they do not pause.
func TestOnlyUnhurriedCompactionsAreSpread(t *testing.T) {
	for _, c := range []struct{ idle, hurried, pauses bool }{{false, false, true}, {true, false, false}, {false, true, false}} {
		foreground := func() Foreground { return &busyForeground{idle: c.idle} }
		e := must(OpenPebble("/store", Options{FS: slowReads{MemFS()}, Foreground: foreground})).(*pebbleEngine)
		defer e.Close()
		e.tablePace.threads = 1
		for range 2 { // overlapping tables, which a compaction cannot just move
			flushTable(e)
		}
		lower, upper := keys.DataSpan(nil, nil)
		if c.hurried {
			must(e.Compact(t.Context(), Span{Start: lower, End: upper}, false))
		} else {
			must(0, e.db.Compact(t.Context(), lower, upper, false)) // like one that Pebble begins itself
		}
		if paused := e.pacer.totalPause(); paused > 0 != c.pauses {
			t.Errorf("%+v: the compaction has paused for %v", c, paused)
		}
	}
}
