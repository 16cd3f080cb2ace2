package lifecycle

import (
	"time"

	"github.com/vipkv/vipkv/kv/node/retention"
)

// shortKeep is the shortest retention. A sweep truncates all records that have it.
const shortKeep = time.Minute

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
	return s.setDefaultKeep(pick(s, s.inPhase(active, suspended)...), s.drawKeep())
}

func (s *sequence) setDefaultKeep(t *tenant, keep time.Duration) bool {
	s.logf("%v for %v", t, keep)
	s.must(s.admin.SetTenantRetention(s.ctx, t.name, keep))
	t.keep = keep
	t.settle(s.now())
	return true
}

// sweep lets the node make two passes of retention. The first has only what the ranges have stored. The second follows the
// agendas, and must notice what has changed in between. No pass happens in any other step, because the node restarts, and the
// rest of a sequence is shorter than retention.FirstPass.
func (s *sequence) sweep() bool {
	if !shapeOf(s.cfg.Seed).sweeps || s.swept > 0 {
		return false
	}
	for _, t := range s.inPhase(suspended) {
		s.resumeTenant(t)
	}
	keepNew := func(t *tenant, name string, keep time.Duration) {
		s.appendTo(t, name, 1)
		s.retain(t, name, keep)
	}
	t, began := s.drawActive(), time.Now()
	keepNew(t, streamName(0), shortKeep)
	keepNew(t, streamName(1), 24*time.Hour)
	// This record expires between the passes. Its stream is new, so it has none that expires just during one.
	keepNew(t, streamName(streamCount), retention.FirstPass+retention.PassEvery/2)
	s.restartNode(1)
	first := time.Now().Add(retention.FirstPass)
	s.awaitPass(first)
	s.retain(t, streamName(1), shortKeep)
	if other := s.drawActive(); other != t { // a new default would replace the agendas of t
		s.setDefaultKeep(other, s.drawKeep())
	}
	s.awaitPass(first.Add(retention.PassEvery))
	s.restartNode(1)
	s.swept = time.Since(began)
	return true
}

// awaitPass waits for the pass that begins at about the given time, and checks that it has truncated just what had expired.
func (s *sequence) awaitPass(at time.Time) {
	s.logf("wait %v", time.Until(at))
	time.Sleep(time.Until(at) + spread)
	after := s.now()
	for _, t := range s.inPhase(active) {
		for _, name := range t.streamNames() {
			st, keep := t.streams[name], t.retention(name)
			expired := filter(st.readable(), func(r record) bool { return keep != 0 && r.timeMs() < millis(after)-keep.Milliseconds() })
			if len(expired) > 0 {
				t.truncate(name, st.floor+uint64(len(expired)), after)
			}
		}
		t.settle(after)
		s.compare(t)
	}
}
