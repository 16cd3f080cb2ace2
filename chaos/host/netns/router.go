package netns

import (
	"bytes"
	"io"
	"math/rand/v2"
	"slices"
	"sort"
	"sync"
	"time"
)

const (
	ipv4Header = 20 // bytes in the header, without options
	hostByte   = 19 // offset of the destination address's last byte, which is the Host
	// delayedBytesMax limits the total size of the delayed packets. When the queue is full, packets are dropped.
	delayedBytesMax = 64 << 20
)

// router forwards packets between hosts according to the Link for each sender and receiver. A port, as on a hardware
// router, is the connection to one host.
type router struct {
	sending sync.Mutex // held by sendDue, so that delayed packets leave in order

	mu struct { // never held across I/O
		sync.Mutex
		rand         *rand.Rand
		ports        map[Host]io.Writer // the device that delivers packets to each host
		links        map[pair]Link
		counters     map[pair]*Counters
		pattern      []byte    // the pattern given to Network.Watch
		delayed      []delayed // in the order in which they are due
		delayedBytes int       // total size of the delayed packets, in bytes
	}
}

func newRouter(seed uint64) *router {
	r := &router{}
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

// route forwards one packet from a host. The caller may reuse packet afterwards. The last byte of the destination
// address selects the receiving host. route drops a packet if that host does not exist, or if the packet is not IPv4
// (such as IPv6 neighbour discovery).
func (r *router) route(from Host, packet []byte) {
	if len(packet) < ipv4Header || packet[0]>>4 != 4 { // the first four bits are the IP version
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
func (r *router) decide(p pair, packet []byte) (to io.Writer, copiesNow int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	to, ok := r.mu.ports[p.to]
	if !ok {
		return nil, 0
	}
	if r.mu.counters[p] == nil {
		r.mu.counters[p] = &Counters{}
	}
	link, c := r.mu.links[p], r.mu.counters[p]
	if len(r.mu.pattern) > 0 && bytes.Contains(packet, r.mu.pattern) {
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
		delay := link.Delay
		if link.Jitter > 0 {
			delay += time.Duration(r.mu.rand.Int64N(int64(link.Jitter)))
		}
		switch {
		case delay == 0:
			copiesNow++
		case r.mu.delayedBytes+len(packet) > delayedBytesMax:
			c.Overflow++
			continue
		default:
			c.Delayed++
			r.delayLocked(to, packet, delay)
		}
		c.Passed++
	}
	return to, copiesNow
}

// delayLocked queues a copy of packet, and starts a timer that sends it after delay.
func (r *router) delayLocked(to io.Writer, packet []byte, delay time.Duration) {
	at := time.Now().Add(delay)
	r.mu.delayedBytes += len(packet)
	r.mu.delayed = slices.Insert(r.mu.delayed, r.dueLocked(at), delayed{at, to, bytes.Clone(packet)})
	time.AfterFunc(delay, func() { r.sendDue(at) })
}

// dueLocked returns the number of delayed packets that are due at or before the given time.
func (r *router) dueLocked(at time.Time) int {
	return sort.Search(len(r.mu.delayed), func(i int) bool { return r.mu.delayed[i].at.After(at) })
}

// sendDue sends all packets that are due.
func (r *router) sendDue(now time.Time) {
	r.sending.Lock()
	defer r.sending.Unlock()
	r.mu.Lock()
	due := r.mu.delayed[:r.dueLocked(now)]
	r.mu.delayed = r.mu.delayed[len(due):]
	for _, d := range due {
		r.mu.delayedBytes -= len(d.packet)
	}
	r.mu.Unlock()
	for _, d := range due {
		_, _ = d.to.Write(d.packet) // a failed write loses the packet, as in route
	}
}

// delayed is a packet that is sent later.
type delayed struct {
	at     time.Time
	to     io.Writer
	packet []byte
}
