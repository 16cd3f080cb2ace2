package lifecycle

import "time"

const (
	// shortKeep is the shortest retention. A sweep truncates all records that have it.
	shortKeep = time.Minute
	// sweepInterval is how long after its start, and after each sweep, a node truncates expired records.
	sweepInterval = 30 * time.Minute
)

func (s *sequence) drawKeep() time.Duration { return pick(s, 0, shortKeep, shortKeep, 24*time.Hour) }

func (s *sequence) retainStream() bool {
	t := s.drawActive()
	return s.retain(t, s.drawExisting(t), s.drawKeep())
}

func (s *sequence) retain(t *tenant, name string, keep time.Duration) bool {
	s.logf("%v keep %s for %v", t, name, keep)
	err := t.client.Retain(s.ctx, name, keep)
	if _, exists := t.stream(name); !exists {
		return s.expect(err, notFound)
	}
	s.must(err)
	s.remember(t)
	after := s.now()
	t.retain(name, keep, after)
	t.settle(after)
	return true
}

func (s *sequence) retainTenant() bool {
	t, keep := pick(s, s.inPhase(active, suspended)...), s.drawKeep()
	s.logf("%v for %v", t, keep)
	s.must(s.admin.SetTenantRetention(s.ctx, t.name, keep))
	t.keep = keep
	t.settle(s.now())
	return true
}

// sweep lets the time pass in which each node enforces retention once. No sweep happens in any other step, because the
// rest of a sequence is shorter than sweepInterval.
func (s *sequence) sweep() (truncated bool) {
	if !shapeOf(s.cfg.Seed).sweeps || s.swept > 0 {
		return false
	}
	for _, t := range s.inPhase(suspended) {
		s.resumeTenant(t)
	}
	t, name := s.drawActive(), s.drawStream() // so that the sweep has work
	s.appendTo(t, name, 1)
	s.retain(t, name, shortKeep)
	s.logf("wait %v", sweepInterval)
	time.Sleep(sweepInterval)
	s.swept = sweepInterval
	after := s.now()
	for _, t := range s.inPhase(active) {
		for _, name := range t.streamNames() {
			st, keep := t.streams[name], t.retention(name)
			expired := filter(st.readable(), func(r record) bool {
				return keep == shortKeep || keep != 0 && r.timeMs() < millis(after)-keep.Milliseconds()
			})
			if len(expired) > 0 {
				t.truncate(name, st.floor+uint64(len(expired)), after)
				truncated = true
			}
		}
		t.settle(after)
		s.compare(t)
	}
	return truncated
}
