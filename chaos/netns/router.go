package netns

import (
	"bytes"
	"container/heap"
	"io"
	"math/rand/v2"
	"sync"
	"time"
)

const (
	ipv4Header = 20 // bytes in the header, without options
	hostByte   = 19 // offset of the last byte of the destination address
	// Limit for delayed packets. Further ones are dropped, as by a real router with a full queue.
	delayedBytes = 64 << 20
)

// router forwards packets between ports by the rules of their direction. It does not depend on devices.
type router struct {
	wake chan struct{} // capacity 1; signals that the earliest delayed packet may have changed

	mu struct { // never held across I/O
		sync.Mutex
		rand     *rand.Rand
		ports    map[Host]io.Writer // the device that delivers packets to each host
		links    map[pair]Link
		counters map[pair]*Counters
		watch    []byte // the pattern of Network.Watch
		delayed  queue
		waiting  int    // total size of the delayed packets, in bytes
		seq      uint64 // sequence number of the last delayed packet
	}
}

func newRouter(seed uint64) *router {
	r := &router{wake: make(chan struct{}, 1)}
	r.mu.rand = rand.New(rand.NewPCG(seed, 0))
	r.mu.ports = map[Host]io.Writer{}
	r.mu.links = map[pair]Link{}
	r.mu.counters = map[pair]*Counters{}
	return r
}

func (r *router) addPort(h Host, w io.Writer) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.mu.ports[h] = w
}

// route forwards one packet from a host. The caller may reuse packet afterwards. Packets that are not IPv4, or go to
// an unknown host, are dropped, such as neighbour discovery and multicast.
func (r *router) route(from Host, packet []byte) {
	if len(packet) < ipv4Header || packet[0]>>4 != 4 {
		return
	}
	p := pair{from, Host(packet[hostByte])}
	to, copies := r.decide(p, packet)
	for range copies {
		// A write fails when the host's device is being closed. The packet is then lost, as on a real network.
		_, _ = to.Write(packet)
	}
}

// decide applies the rules to a packet. It queues delayed copies, and returns the destination port and the number of
// copies to send now.
func (r *router) decide(p pair, packet []byte) (to io.Writer, now int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	to, ok := r.mu.ports[p.to]
	if !ok {
		return nil, 0
	}
	link, c := r.mu.links[p], r.countersLocked(p)
	if len(r.mu.watch) > 0 && bytes.Contains(packet, r.mu.watch) {
		c.Matched++
	}
	switch {
	case link.Cut:
		c.Cut++
		return nil, 0
	case link.Loss > 0 && r.mu.rand.Float64() < link.Loss:
		c.Lost++
		return nil, 0
	}
	copies := 1
	if link.Duplicate > 0 && r.mu.rand.Float64() < link.Duplicate {
		copies, c.Duplicated = 2, c.Duplicated+1
	}
	for range copies {
		late := link.Delay
		if link.Jitter > 0 {
			late += time.Duration(r.mu.rand.Int64N(int64(link.Jitter)))
		}
		switch {
		case late == 0:
			now++
		case r.mu.waiting+len(packet) > delayedBytes:
			c.Overflow++
			continue
		default:
			c.Delayed++
			r.delayLocked(p.to, packet, late)
		}
		c.Passed++
		c.Bytes += uint64(len(packet))
	}
	return to, now
}

func (r *router) countersLocked(p pair) *Counters {
	c := r.mu.counters[p]
	if c == nil {
		c = &Counters{}
		r.mu.counters[p] = c
	}
	return c
}

func (r *router) delayLocked(to Host, packet []byte, late time.Duration) {
	r.mu.seq++
	r.mu.waiting += len(packet)
	heap.Push(&r.mu.delayed, &delayed{
		at: time.Now().Add(late), seq: r.mu.seq, to: to, packet: bytes.Clone(packet),
	})
	select {
	case r.wake <- struct{}{}:
	default:
	}
}

// run sends delayed packets when they are due, until stop is closed.
func (r *router) run(stop <-chan struct{}) {
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	for {
		next := r.sendDue(time.Now())
		timer.Reset(next)
		select {
		case <-stop:
			return
		case <-timer.C:
		case <-r.wake:
		}
	}
}

// sendDue sends all packets that are due and returns the time until the next one.
func (r *router) sendDue(now time.Time) time.Duration {
	for {
		d, to, wait := r.due(now)
		if d == nil {
			return wait
		}
		if to != nil {
			_, _ = to.Write(d.packet) // a failed write loses the packet, as in route
		}
	}
}

func (r *router) due(now time.Time) (d *delayed, to io.Writer, wait time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.mu.delayed) == 0 {
		return nil, nil, time.Hour
	}
	if wait := r.mu.delayed[0].at.Sub(now); wait > 0 {
		return nil, nil, wait
	}
	d = heap.Pop(&r.mu.delayed).(*delayed)
	r.mu.waiting -= len(d.packet)
	return d, r.mu.ports[d.to], 0
}

// delayed is a packet that is sent later.
type delayed struct {
	at     time.Time
	seq    uint64 // keeps packets with equal times in order
	to     Host
	packet []byte
}

// queue is a heap of packets. The earliest comes first.
type queue []*delayed

func (q queue) Len() int { return len(q) }
func (q queue) Less(i, j int) bool {
	if !q[i].at.Equal(q[j].at) {
		return q[i].at.Before(q[j].at)
	}
	return q[i].seq < q[j].seq
}
func (q queue) Swap(i, j int) { q[i], q[j] = q[j], q[i] }
func (q *queue) Push(x any)   { *q = append(*q, x.(*delayed)) }
func (q *queue) Pop() any {
	old := *q
	last := old[len(old)-1]
	old[len(old)-1] = nil
	*q = old[:len(old)-1]
	return last
}
