package watch

import "github.com/vipkv/vipkv/proto/wait"

// This file is for a reader that has another source of watches besides its Subscription.

// Wake makes a call of Next return, the one in progress or the next one.
func (s *Subscription) Wake() { wait.Signal(s.ready) }

// Has reports whether a watch has this id, and returns the number of watches.
func (s *Subscription) Has(id uint64) (found bool, watches int) {
	s.feeds.mu.Lock()
	defer s.feeds.mu.Unlock()
	return s.byID[id] != nil, len(s.watchers)
}
