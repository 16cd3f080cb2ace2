package engine

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"
)

const (
	// flushPacedMax bounds the time for which a flush is slowed, because a caller may be waiting for it.
	flushPacedMax = 2 * time.Second
	// Compactions are behind if level 0 has debtSublevels, or if they have to rewrite debtBytes and a quarter of the store.
	debtSublevels, debtBytes = 10, 1 << 30
	debtInterval             = 250 * time.Millisecond
	// usualSublevels is the number at which a compaction out of level 0 begins.
	usualSublevels = 3
)

// Foreground is the work to which flushes, compactions and scrubs give way.
type Foreground interface {
	// Busy reports whether compactions should run only as fast as they must. It must be cheap.
	Busy() bool
	// Guarding reports whether flushes and compactions should pause for urgent calls. It must be cheap.
	Guarding() bool
	// PaceTable is called before each block of a table, and may pause for some milliseconds.
	PaceTable()
	// ReportDebt is called instead while compactions are behind.
	ReportDebt()
	// Yield is called before each read of a scrub, and may pause for about 0.1 s. It fails only with the context's error.
	Yield(ctx context.Context) error
}

// yield waits until a step of background work may begin.
func (e *pebbleEngine) yield() error {
	if e.opts.Foreground != nil {
		if f := e.opts.Foreground(); f != nil {
			return f.Yield(context.Background())
		}
	}
	return nil
}

// tablePace slows flushes and compactions for Options.Foreground, but only while they keep up. So it never causes a write stall.
type tablePace struct {
	foreground func() Foreground
	backlog    func() backlog
	threads    int          // that run goroutines
	ingesting  atomic.Int32 // an ingestion may wait for flushes while it stops all reads

	flushBegan atomic.Pointer[time.Time] // nil if the current flush must not be slowed
	recent     atomic.Pointer[backlog]
}

// beginFlush allows a flush to be slowed, unless memtables have queued up for it.
func (p *tablePace) beginFlush(info pebble.FlushInfo, memTableBytes uint64) {
	if p.hurryFlush(); !info.Ingest && info.InputBytes < memTableBytes*3/2 {
		p.flushBegan.Store(new(time.Now()))
	}
}

// hurryFlush is called when a further memtable is full. Writes would stall after two more.
func (p *tablePace) hurryFlush() { p.flushBegan.Store(nil) }

// step is called before each write of a flush or a compaction.
func (p *tablePace) step(flush bool) {
	if p.foreground == nil || p.ingesting.Load() > 0 {
		return
	}
	f := p.foreground()
	if f == nil || !f.Guarding() {
		return
	}
	if flush {
		if began := p.flushBegan.Load(); began != nil && time.Since(*began) < flushPacedMax {
			f.PaceTable()
		}
		return
	}
	if p.recentBacklog().behind {
		f.ReportDebt()
	} else {
		f.PaceTable()
	}
}

// spreadWork returns for how long compactions may work between two pauses of the pacer, or 0 if they need not pause.
//
// Compactions need a small part of the CPU time, but at full speed they take half of a small node for seconds, in which calls
// pile up and fail. So they are spread out on a busy node. The time doubles with each further sublevel, until they keep up.
func (p *tablePace) spreadWork() time.Duration {
	if p.foreground == nil || p.ingesting.Load() > 0 {
		return 0
	}
	if f := p.foreground(); f == nil || !f.Busy() || f.Guarding() { // beside a flood, they must keep up, so step paces them less
		return 0
	}
	b := p.recentBacklog()
	if b.behind || b.lowOnSpace {
		return 0
	}
	return (paceWork * time.Duration(max(1, p.threads/4))) << max(0, b.sublevels-usualSublevels)
}

// backlog says how urgent compactions are.
type backlog struct {
	at                 time.Time
	sublevels          int32 // of level 0
	behind, lowOnSpace bool
}

func (p *tablePace) recentBacklog() backlog {
	if b := p.recent.Load(); b != nil && time.Since(b.at) <= debtInterval {
		return *b
	}
	b := p.backlog()
	b.at = time.Now()
	p.recent.Store(&b)
	return b
}

// compactionBacklog also counts compactions as behind while the engine opens or closes, which waits for them.
func (e *pebbleEngine) compactionBacklog() backlog {
	if !e.fail.opened.Load() || !e.closeMu.TryRLock() {
		return backlog{behind: true}
	}
	defer e.closeMu.RUnlock()
	if e.closed.Load() || e.fail.get() != nil {
		return backlog{behind: true}
	}
	m := e.db.Metrics()
	sublevels := m.Levels[0].Sublevels
	return backlog{sublevels: sublevels, lowOnSpace: e.ballast.lowOnSpace(),
		behind: sublevels >= debtSublevels || m.Compact.EstimatedDebt > debtBytes+uint64(m.Total().TablesSize)/4}
}
