package restore

import (
	"sync"
	"sync/atomic"
)

// Done returns the share of Copy or Into that is done, from 0 to 1. It is 0 if Frames is unknown. It may be called meanwhile.
func (s *Source) Done() float64 {
	if s.Frames == 0 {
		return 0
	}
	done := min(1, float64(s.FramesRead.Load())/float64(s.Frames))
	if l := s.loader.Load(); l != nil { // the reading is ahead by up to the whole memory budget
		done *= l.Stored()
	}
	return done
}

// Progress counts the work of Plan.Run. It may be read meanwhile.
type Progress struct {
	TenantsDone atomic.Uint64 // of Plan.Names, including those that have failed
	total       int64         // the work of all tenants; see estimate

	mu      sync.Mutex
	ended   int64
	loading map[*estimate]*Source
}

// Done returns the share of the work that is done, from 0 to 1.
func (p *Progress) Done() float64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	done := float64(p.ended)
	for e, s := range p.loading {
		done += float64(e.work) * s.Done()
	}
	return done / float64(max(p.total, 1))
}

func (p *Progress) begin(e *estimate, s *Source) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.loading == nil {
		p.loading = map[*estimate]*Source{}
	}
	p.loading[e] = s
}

func (p *Progress) end(e *estimate) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.loading, e)
	p.ended += e.work
	p.TenantsDone.Add(1)
}
