// Package ledger compares the acknowledged messages of a benchmark with those that its subscribers receive, and times the
// deliveries. A message may arrive before its send is acknowledged.
package ledger

import (
	"cmp"
	"fmt"
	"hash/crc32"
	"sync"
	"time"
)

// Ledger follows many sequences of messages, such as each user's copy of each conversation. A K names one. The zero Ledger is
// empty. It is safe for concurrent use.
type Ledger[K comparable] struct {
	mu      sync.Mutex
	awaited map[place[K]]message // acknowledged, but not received
	early   map[place[K]]message // received, but not acknowledged
	last    map[K]uint64         // the highest number that was received
	result  Result
	wrong   error // the first violation
}

type place[K comparable] struct {
	sequence K
	number   uint64
}

type message struct {
	sum     uint32    // of the body
	at      time.Time // when its send began, or when it arrived
	arrived chan struct{}
}

// Delivery is a message that was acknowledged and has arrived.
type Delivery struct {
	Sent  time.Time
	Delay time.Duration
}

// Result describes the messages since the last call of Take.
type Result struct {
	Deliveries []Delivery
	// Surplus counts the messages that arrived again, or were never acknowledged. A subscription that delivers at least once
	// may cause the first, and a send with an unknown outcome the second.
	Surplus int
}

// Millis returns the delays in milliseconds, of the messages that were sent from a time on.
func (r Result) Millis(from time.Time) (delays []float64) {
	for _, d := range r.Deliveries {
		if !d.Sent.Before(from) {
			delays = append(delays, d.Delay.Seconds()*1000)
		}
	}
	return delays
}

func (l *Ledger[K]) lock() {
	l.mu.Lock()
	if l.last == nil {
		l.awaited, l.early, l.last = map[place[K]]message{}, map[place[K]]message{}, map[K]uint64{}
	}
}

// Acknowledged records a message whose send began at the time sent. The channel is closed once the message has arrived.
func (l *Ledger[K]) Acknowledged(sequence K, number uint64, body []byte, sent time.Time) <-chan struct{} {
	p, m := place[K]{sequence, number}, message{crc32.ChecksumIEEE(body), sent, make(chan struct{})}
	l.lock()
	defer l.mu.Unlock()
	if _, twice := l.awaited[p]; twice {
		l.rejectLocked(p, "was acknowledged to two sends")
	}
	l.awaited[p] = m
	l.matchLocked(p)
	return m.arrived
}

// Received records that a message has just arrived. The first of a sequence may have any number above 0.
func (l *Ledger[K]) Received(sequence K, number uint64, body []byte) {
	p, m := place[K]{sequence, number}, message{sum: crc32.ChecksumIEEE(body), at: time.Now()}
	l.lock()
	defer l.mu.Unlock()
	switch last := l.last[sequence]; {
	case number <= last:
		l.result.Surplus++
		return
	case last > 0 && number > last+1:
		l.rejectLocked(p, fmt.Sprint("was delivered right after message ", last))
	}
	l.last[sequence], l.early[p] = number, m
	l.matchLocked(p)
}

func (l *Ledger[K]) matchLocked(p place[K]) {
	sent, isAcknowledged := l.awaited[p]
	got, isReceived := l.early[p]
	if !isAcknowledged || !isReceived {
		return
	}
	if sent.sum != got.sum {
		l.rejectLocked(p, "was delivered with another body")
	}
	delete(l.awaited, p)
	delete(l.early, p)
	l.result.Deliveries = append(l.result.Deliveries, Delivery{sent.at, got.at.Sub(sent.at)})
	close(sent.arrived)
}

func (l *Ledger[K]) rejectLocked(p place[K], what string) {
	l.wrong = cmp.Or(l.wrong, fmt.Errorf("message %d of %v %s", p.number, p.sequence, what))
}

// Complete reports whether all acknowledged messages have arrived.
func (l *Ledger[K]) Complete() bool {
	l.lock()
	defer l.mu.Unlock()
	return len(l.awaited) == 0
}

// Take ends a period of measurement. It fails unless each acknowledged message has arrived, unchanged and in order. No send may
// be in flight.
func (l *Ledger[K]) Take() (Result, error) {
	l.lock()
	defer l.mu.Unlock()
	for p := range l.awaited {
		l.rejectLocked(p, fmt.Sprintf("and %d others were acknowledged, but not delivered in order", len(l.awaited)-1))
		break
	}
	r := l.result
	r.Surplus += len(l.early)
	l.result = Result{}
	clear(l.early)
	return r, l.wrong
}
