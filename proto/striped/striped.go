// Package striped divides state between processors, so that they need not wait for one mutex.
package striped

import (
	"runtime"
	"sync"
	"sync/atomic"
)

const countMax = 64

// PerProcessor returns the number of stripes that gives each processor one of its own, up to a limit.
func PerProcessor() int { return min(runtime.GOMAXPROCS(0), countMax) }

// Set is a fixed number of values, its stripes. It must not be copied.
type Set[T any] struct {
	All []T

	nearby  sync.Pool // of pointers into All
	created atomic.Uint32
}

// Init makes count zero values, at least one.
func (s *Set[T]) Init(count int) {
	s.All = make([]T, max(1, count))
	s.nearby.New = func() any { return &s.All[s.created.Add(1)%uint32(len(s.All))] }
}

// Nearby returns a stripe, usually the same one on the same processor. Others may use it too, so it needs a mutex.
func (s *Set[T]) Nearby() *T {
	if len(s.All) == 1 {
		return &s.All[0]
	}
	stripe := s.nearby.Get().(*T)
	s.nearby.Put(stripe)
	return stripe
}
