package pipe

import "sync"

// A server has a pool of workers for every processorsPerPool processors. Together they keep up to idleWorkersMax idle goroutines.
const processorsPerPool, idleWorkersMax = 4, 256

// workers runs functions on reused goroutines, because a new goroutine for each call would have to grow its stack. The
// goroutine that has been idle for the shortest time comes first: its stack is still in the CPU's cache, and the garbage
// collector has not shrunk it.
type workers struct {
	idleMax int

	mu      sync.Mutex
	idle    []chan func() // each has capacity 1
	stopped bool
	_       [64]byte // keeps neighbours in separate cache lines
}

// do runs f on an idle goroutine, or on a new one if none is idle. It does not wait for f.
func (w *workers) do(f func()) {
	w.mu.Lock()
	last := len(w.idle) - 1
	if last < 0 {
		w.mu.Unlock()
		go w.run(f)
		return
	}
	next := w.idle[last]
	w.idle = w.idle[:last]
	w.mu.Unlock()
	next <- f
}

func (w *workers) run(f func()) {
	for next := make(chan func(), 1); f != nil; f = <-next {
		if f(); !w.rest(next) {
			return
		}
	}
}

// rest adds a goroutine to the idle ones. It returns false if the goroutine should exit.
func (w *workers) rest(next chan func()) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.stopped || len(w.idle) == w.idleMax {
		return false
	}
	w.idle = append(w.idle, next)
	return true
}

// stop makes each goroutine exit as soon as it is idle.
func (w *workers) stop() {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, next := range w.idle {
		close(next)
	}
	w.idle, w.stopped = nil, true
}
