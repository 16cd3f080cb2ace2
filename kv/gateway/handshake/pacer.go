// Package handshake gives the TLS handshakes of clients a bounded share of a node's CPU.
//
// A new connection costs as much as ten calls, and clients open more of them when a node is slow. So a connection reaches its
// server only when it has sent its first TLS record and has got a turn. Until then it costs a goroutine, and if its client
// hangs up, nothing more. It waits instead of being refused, because clients connect again at once, and proxies take a
// closed connection for a dead node. CallGivenUp describes the exception. Connections between nodes do not pass here.
//
// Pacer.Run has a goroutine for each processor. A listener has one, and one for each connection that waits; they end when it
// is closed. Pacer.mu is not held while waiting.
package handshake

import (
	"context"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/vipkv/vipkv/proto/wait"
	"github.com/vipkv/vipkv/proto/watchdog"
)

const (
	// After a turn, its processor makes no handshake for a multiple of the time that the key exchange took. That is about a
	// third of a connection's cost. A pause that ends late earns no credit.
	calmPauses, shortPauses, sheddingPauses = 5, 15, 40
	// A process with a CPU quota or busy neighbours may hardly run in a pause. So while its CPU is short, the pause goes on until
	// each processor has worked for workFactor times the key exchange, but for at most workWaitMax.
	workFactor, workPoll, workWaitMax = 8, 10 * time.Millisecond, 500 * time.Millisecond
	// The time of a key exchange counts within these bounds. A shorter one has put work off until the client's next message, and a
	// longer one was interrupted.
	costMin, costMax = 200 * time.Microsecond, 2 * time.Millisecond
	// turnMax ends the turn of a handshake that waits for something, such as the node's first certificate.
	turnMax = 100 * time.Millisecond
)

// Load tells how busy the node is. *fair.Scheduler implements it.
type Load interface {
	ShortOfCPU() bool
	Shedding() bool
}

// Config configures a Pacer. All fields are required.
type Config struct {
	// Processors is the number of CPUs that the node can keep busy.
	Processors int
	Load       Load
	// CPUTime returns how much CPU the process has used.
	CPUTime func() time.Duration
	// AddressOf returns the address under which a connection is counted. On a port, all addresses have the same chance of a turn.
	AddressOf  func(net.Addr) string
	Registerer prometheus.Registerer
}

// Pacer gives turns to the new connections of all its listeners.
type Pacer struct {
	cfg       Config
	wake      chan struct{} // capacity 1: a connection may be waiting
	waiting   prometheus.Gauge
	begun     prometheus.Counter
	abandoned prometheus.Counter
	refused   prometheus.Counter
	pulse     watchdog.Pulse

	mu struct {
		sync.Mutex
		queues   []*queue // none is empty
		bySource map[source]*queue
		pools    map[source]pool // none is empty
	}
}

// source is an address on one port.
type source struct {
	port    *listener
	address string
}

// queue has the waiting connections of one source, the oldest first.
type queue struct {
	conns []*conn
	at    int // its index in Pacer.mu.queues
	waste int // see wastePerConn
	limit int // of len(conns); 0: none
}

// New returns a Pacer. It gives turns only while Run runs.
func New(cfg Config) *Pacer {
	ended := prometheus.NewCounterVec(prometheus.CounterOpts{Name: "vipkv_gateway_handshakes_total",
		Help: "TLS handshakes of clients, by outcome: begun, or abandoned or refused while they waited for a turn."}, []string{"outcome"})
	p := &Pacer{cfg: cfg, wake: make(chan struct{}, 1), begun: ended.WithLabelValues("begun"), abandoned: ended.WithLabelValues("abandoned"),
		refused: ended.WithLabelValues("refused"),
		waiting: prometheus.NewGauge(prometheus.GaugeOpts{Name: "vipkv_gateway_waiting_handshakes",
			Help: "New connections of clients that wait for their TLS handshake."})}
	p.mu.bySource, p.mu.pools = map[source]*queue{}, map[source]pool{}
	cfg.Registerer.MustRegister(ended, p.waiting)
	return p
}

// Run gives turns until ctx ends.
func (p *Pacer) Run(ctx context.Context) error {
	var all sync.WaitGroup
	for range p.cfg.Processors {
		all.Go(func() {
			for (wait.Real{}).Await(ctx, p.wake) == nil {
				p.turn(ctx)
				p.pulse.Beat()
			}
		})
	}
	all.Wait()
	return nil
}

// turn lets a connection make its handshake, if any waits, and then pauses.
func (p *Pacer) turn(ctx context.Context) {
	used, c := p.cfg.CPUTime(), p.grant()
	if c == nil {
		return
	}
	cost := c.awaitCost()
	err := wait.Real{}.Sleep(ctx, cost*p.pauses())
	due, end := used+cost*workFactor*time.Duration(p.cfg.Processors), time.Now().Add(workWaitMax)
	for err == nil && p.cfg.Load.ShortOfCPU() && p.cfg.CPUTime() < due && time.Now().Before(end) {
		err = wait.Real{}.Sleep(ctx, workPoll)
	}
}

func (p *Pacer) pauses() time.Duration {
	switch {
	case !p.cfg.Load.ShortOfCPU():
		return calmPauses
	case p.cfg.Load.Shedding():
		return sheddingPauses
	}
	return shortPauses
}

// grant gives a turn to the newest connection of a random source, if any waits. In order of arrival, a long queue would serve
// just those clients that are about to give up.
func (p *Pacer) grant() *conn {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.mu.queues) == 0 {
		return nil
	}
	q := p.mu.queues[rand.IntN(len(p.mu.queues))]
	c := q.conns[len(q.conns)-1]
	q.addWaste(-1)
	c.newUntil = time.Now().Add(wastedLife)
	p.decideLocked(c, granted)
	wait.Signal(p.wake)
	return c
}

// verdict is how the Pacer has ended a connection's wait.
type verdict uint8

const (
	undecided verdict = iota
	granted
	refused
)

func (p *Pacer) decideLocked(c *conn, v verdict) {
	p.removeLocked(c)
	c.verdict = v
	_ = c.SetReadDeadline(time.Unix(1, 0)) // ends the read in awaitTurn, as closing does
}

func (p *Pacer) enter(c *conn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	q := p.mu.bySource[c.source]
	if q == nil {
		q = &queue{at: len(p.mu.queues)}
		p.mu.bySource[c.source], p.mu.queues = q, append(p.mu.queues, q)
	}
	q.conns = append(q.conns, c)
	p.waiting.Inc()
	p.limitIfCollapsedLocked(c.source, q)
	p.trimLocked(q)
	wait.Signal(p.wake)
}

// leave ends a connection's wait.
func (p *Pacer) leave(c *conn) verdict {
	p.mu.Lock()
	defer p.mu.Unlock()
	if c.verdict == undecided {
		p.removeLocked(c)
	}
	return c.verdict
}

func (p *Pacer) removeLocked(c *conn) {
	p.waiting.Dec()
	q := p.mu.bySource[c.source]
	i := slices.Index(q.conns, c)
	if q.conns = slices.Delete(q.conns, i, i+1); len(q.conns) > 0 {
		return
	}
	last := p.mu.queues[len(p.mu.queues)-1]
	p.mu.queues[q.at], last.at = last, q.at
	p.mu.queues = p.mu.queues[:len(p.mu.queues)-1]
	delete(p.mu.bySource, c.source)
}
