package importer

import (
	"sync"
	"sync/atomic"
)

// Phase says what an import is doing.
type Phase int32

// An import either stays in PhaseAppending, or has the two other phases.
const (
	PhaseAppending Phase = iota // messages are stored as they are read
	PhaseReading                // they wait for the end of the file
	PhaseStoring                // the whole file is read
)

// Progress shows how far an import has come. The zero value is ready to use, and any goroutine may call Now.
type Progress struct {
	phase      atomic.Int32
	read, done atomic.Uint64

	mu    sync.Mutex
	loads map[*tenantLoad]bool // whose messages are not in done yet
}

// Now returns the phase, and the numbers of the messages that were read and that need no more work.
func (p *Progress) Now() (phase Phase, read, done uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	done = p.done.Load()
	for l := range p.loads {
		done += uint64(float64(l.passed.Load()) * l.loader.Stored())
	}
	return Phase(p.phase.Load()), p.read.Load(), done
}

func (p *Progress) enter(phase Phase) { p.phase.Store(int32(phase)) }

func (p *Progress) beginLoad(l *tenantLoad) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.loads == nil {
		p.loads = make(map[*tenantLoad]bool)
	}
	p.loads[l] = true
}

func (p *Progress) endLoad(l *tenantLoad, done uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.loads, l)
	p.done.Add(done)
}
