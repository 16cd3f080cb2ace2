package pipe

import (
	"sync"
	"time"
)

// pulseInterval is the time between two signs of life of a server with pipes. One that is late by as much shows a pause.
const pulseInterval = 250 * time.Millisecond

// pauses notices when the whole process has stood still. The reader of a pipe cannot tell that from an idle client.
type pauses struct {
	mu       sync.Mutex
	pipes    int
	pulse    *time.Timer // runs while there are pipes
	aliveAt  time.Time
	from, to time.Time // of the last pause
}

// addPipes changes the number of open pipes.
func (p *pauses) addPipes(n int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.pipes == 0 {
		p.aliveAt, p.pulse = time.Now(), time.AfterFunc(pulseInterval, func() { p.last() })
	}
	if p.pipes += n; p.pipes == 0 {
		p.pulse.Stop()
	}
}

// last returns the last pause. It is a sign of life itself, because a reader may wake before the timer.
func (p *pauses) last() (from, to time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	now := time.Now()
	if due := p.aliveAt.Add(pulseInterval); now.Sub(due) >= pulseInterval {
		p.from, p.to = due, now
	}
	if p.aliveAt = now; p.pipes > 0 {
		p.pulse.Reset(pulseInterval)
	}
	return p.from, p.to
}

// sendTime is the function sendTime, except for a message that arrives just after a pause. That may have waited in the socket, so
// the client's gap is believed, back to the start of the pause.
func (p *pauses) sendTime(previous time.Time, gapNs uint64, ready, arrived time.Time) time.Time {
	sent := sendTime(previous, gapNs, ready, arrived)
	if arrived.Sub(ready) < pulseInterval || gapNs == 0 || previous.IsZero() || gapNs >= uint64(max(sent.Sub(previous), 0)) {
		return sent
	}
	from, to := p.last()
	if from.After(sent) || to.Before(ready) || arrived.Sub(to) > to.Sub(from) {
		return sent
	}
	return previous.Add(max(time.Duration(gapNs), from.Sub(previous)))
}
