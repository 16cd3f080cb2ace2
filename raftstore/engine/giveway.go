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
)

// Foreground is the work to which flushes, compactions and scrubs give way.
type Foreground interface {
	// Guarding reports whether flushes and compactions should. It must be cheap.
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
	isBehind   func() bool
	ingesting  atomic.Int32 // an ingestion may wait for flushes while it stops all reads

	flushBegan atomic.Pointer[time.Time] // nil if the current flush must not be slowed
	checkedAt  atomic.Pointer[time.Time]
	behind     atomic.Bool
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
	if at := p.checkedAt.Load(); (at == nil || time.Since(*at) > debtInterval) && p.checkedAt.CompareAndSwap(at, new(time.Now())) {
		p.behind.Store(p.isBehind())
	}
	if p.behind.Load() {
		f.ReportDebt()
	} else {
		f.PaceTable()
	}
}

// compactionsAreBehind also returns true while the engine opens or closes, which waits for compactions.
func (e *pebbleEngine) compactionsAreBehind() bool {
	if !e.fail.opened.Load() || !e.closeMu.TryRLock() {
		return true
	}
	defer e.closeMu.RUnlock()
	if e.closed.Load() || e.fail.get() != nil {
		return true
	}
	m := e.db.Metrics()
	return m.Levels[0].Sublevels >= debtSublevels || m.Compact.EstimatedDebt > debtBytes+uint64(m.Total().TablesSize)/4
}
