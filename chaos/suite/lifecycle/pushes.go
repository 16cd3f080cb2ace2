package lifecycle

import (
	"context"
	"iter"

	"github.com/vipkv/vipkv/kv/client"
)

// followedSteps is the number of steps during which followSteps stays subscribed.
const followedSteps = 5

// followSteps stays subscribed to a tenant's keys and streams while other steps change them and their ranges. So the
// changes are pushed, or overflow the buffers of a sequence with tiny caches. Each must arrive exactly once.
func (s *sequence) followSteps() (delivered bool) {
	t := s.named("a") // the tenant of most steps
	if t == nil || t.phase != active {
		t = s.drawActive()
	}
	s.logf("%v", t)
	ctx, cancel := context.WithTimeout(s.ctx, patience)
	defer cancel()
	targets := []target{keysStart, streamsPrefix}
	var batches []func() (client.Batch, error, bool)
	for _, g := range targets {
		next, stop := iter.Pull2(t.client.Watch(ctx, g.client(), client.WatchOptions{}))
		defer stop()
		_, err, _ := next() // the watch has begun
		s.must(err)
		batches = append(batches, next)
	}
	steps := []func() bool{s.put, s.deleteKey, s.deleteRange, s.commit, s.transact, s.append, s.append, s.batchAppend,
		s.edit, s.redact, s.truncate, s.deleteStream, s.split, s.splitStream, s.merge}
	for range followedSteps {
		from, run := len(t.changes), pick(s, steps...)
		s.step(action{name: "followed step", run: func(*sequence) bool { return run() }})
		until := s.now()
		for i, g := range targets {
			var changes []client.Change
			for resolved := uint64(0); resolved < until; {
				b, err, _ := batches[i]()
				s.must(err)
				changes, resolved = append(changes, b.Changes...), b.Resolved
			}
			s.judgeChanges(t, g, changes, t.delivered(from))
			delivered = delivered || len(changes) > 0
		}
	}
	return delivered
}
