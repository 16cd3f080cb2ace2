package pipe

import "sync/atomic"

// idleWorkersMax is the maximum number of idle worker goroutines.
const idleWorkersMax = 256

// workers runs functions on reused goroutines, because a new goroutine for each call would have to grow its stack.
type workers struct {
	work chan func()     // unbuffered
	idle atomic.Int32    // number of goroutines that wait for work
	end  <-chan struct{} // idle goroutines end when it is closed
}

// do runs f on an idle goroutine, or on a new one if none is idle. It does not wait for f.
func (w *workers) do(f func()) {
	select {
	case w.work <- f:
	default:
		go w.run(f)
	}
}

func (w *workers) run(f func()) {
	for {
		f()
		if w.idle.Add(1) > idleWorkersMax {
			w.idle.Add(-1)
			return
		}
		select {
		case f = <-w.work:
			w.idle.Add(-1)
		case <-w.end:
			return
		}
	}
}
