package scale_test

import (
	"fmt"
	"time"

	"github.com/vipkv/vipkv/chaos/measure"
	"github.com/vipkv/vipkv/chaos/suite/scale"
	"github.com/vipkv/vipkv/raftstore"
)

// The data and the load of each node. Rates are calls a second.
const (
	nodeRanges, nodeKeys, nodeRooms = 8, 2000, 200
	writeRate, getRate, inboxRate   = 2000, 10_000, 500
	spreadRate                      = 500 // of sends over many ranges, so that many sends find their range asleep
)

const (
	largeCPUs  = 32
	regionTrip = 40 * time.Millisecond
	// cycle is how long a busy leader gathers the entries for its slower follower. Windows of writes are multiples of it.
	cycle = 300 * time.Millisecond
)

// row is a cluster, and what is measured on it.
type row struct {
	name string
	scale.Config
	measure func(*bench, *scale.Cluster, scale.Config)
}

// sizes returns the numbers of nodes.
func sizes() []int {
	if *small {
		return []int{3, 6}
	}
	return []int{3, 12, 24}
}

func rows() (all []row) {
	for _, n := range sizes() {
		all = append(all, row{fmt.Sprint("delivery-", n), scale.Config{Nodes: n, Ranges: n * nodeRanges, Rooms: n * nodeRooms}, (*bench).delivery})
	}
	for _, n := range sizes() {
		all = append(all, row{fmt.Sprint("keys-", n), scale.Config{Nodes: n, Ranges: n * nodeRanges, Keys: n * nodeKeys}, (*bench).keys})
	}
	ranges := 1000
	if *small {
		ranges = 100
	}
	workers := raftstore.WorkersFor(largeCPUs)
	return append(all,
		row{"ranges", scale.Config{Nodes: 3, Ranges: ranges, Rooms: 2 * ranges}, (*bench).ranges},
		row{"cores-puts", scale.Config{Nodes: 3, Ranges: 3 * nodeRanges, Keys: 3 * nodeKeys, Workers: workers}, (*bench).cores},
		row{"cores-sends", scale.Config{Nodes: 3, Ranges: 3 * nodeRanges, Rooms: 3 * nodeRooms, Workers: workers}, (*bench).cores},
		row{"regions-sends", scale.Config{Nodes: 3, Ranges: 1, Rooms: 2000, RoundTrip: regionTrip}, (*bench).regions},
		row{"regions-commits", scale.Config{Nodes: 3, Ranges: 3 * nodeRanges, Keys: 20_000, RoundTrip: regionTrip}, (*bench).regions})
}

// steady returns a window in which calls begin at random times, at a rate for each node. Its warm-up is a third of a unit.
// Small clusters get more units, so that their windows have as many calls as one unit on 12 nodes.
func steady(op measure.Op, nodes, rate int, unit time.Duration) scale.Window {
	return scale.Window{Op: op, Length: unit * time.Duration(max(1, 12/nodes)),
		Load: measure.Load{Rate: float64(nodes * rate), Random: true, WarmUp: unit / 3}}
}

func (b *bench) delivery(c *scale.Cluster, cfg scale.Config) {
	n := cfg.Nodes
	inbox := b.measure(c, "inbox", steady(c.Inbox, n, inboxRate, 150*time.Millisecond))
	must(b.t, c.GoOnline(b.t.Context()))
	send := b.measure(c, "delivered send", steady(c.Send, n, writeRate, cycle))
	if n == sizes()[0] {
		b.sendBytes = send.Bytes
	}
	b.set("delivered send: bytes", n, "%.0f", send.Bytes)
	if b.sendBytes > 0 {
		b.set("delivered send: bytes against three nodes", n, "%.2f", send.Bytes/b.sendBytes)
	}
	b.set("delivered send: packets", n, "%.2f", send.Packets)
	b.set("delivered send: pushed changes", n, "%.1f", send.Pushed)
	b.set("delivered send: time to deliver, ms", n, "%.1f", send.Delivery.Seconds()*1000)
	b.set("delivered send: CPU time, µs", n, "%d", send.CPU.Microseconds())
	b.set("inbox of ten conversations: packets", n, "%.1f", inbox.Packets)
	b.set("inbox of ten conversations: CPU time, µs", n, "%d", inbox.CPU.Microseconds())
}

func (b *bench) keys(c *scale.Cluster, cfg scale.Config) {
	n := cfg.Nodes
	time.Sleep(time.Second) // the ranges fall asleep
	idle := b.measure(c, "idle", scale.Window{Length: 1500 * time.Millisecond})
	get := b.measure(c, "get", steady(c.Get, n, getRate, 30*time.Millisecond))
	put := b.measure(c, "put", steady(c.Put, n, writeRate, cycle))
	b.set("put: bytes", n, "%.0f", put.Bytes)
	b.set("put: packets", n, "%.2f", put.Packets)
	b.set("put: CPU time, µs", n, "%d", put.CPU.Microseconds())
	b.set("the busiest node's packets against the mean, during puts", n, "%.1f", put.Busiest)
	b.set("get: packets", n, "%.2f", get.Packets)
	b.set("get: CPU time, µs", n, "%d", get.CPU.Microseconds())
	b.set("idle node: bytes a second", n, "%.0f", idle.Bytes)
	b.set("idle node: packets a second", n, "%.0f", idle.Packets)
}

func (b *bench) ranges(c *scale.Cluster, cfg scale.Config) {
	must(b.t, c.GoOnline(b.t.Context()))
	w := steady(c.Send, cfg.Nodes, spreadRate, cycle)
	w.WarmUp, w.Length = 4*cycle, 8*cycle // a range sleeps again after some ticks
	send, cpu := b.profile(c, "delivered send", w)
	ofFeeds := func(s sample) bool { return s.runs("kv/gateway/watch.", "kv/gateway/online.", "txn/push.") }
	if goroutines(b.t).sum(ofFeeds) == 0 {
		b.t.Fatal("no goroutine runs in the packages of the feeds: have they moved?")
	}
	feeds, all := cpu.sum(ofFeeds), cpu.sum(func(sample) bool { return true })
	b.t.Logf("the feeds: %.0f of %.0f samples", feeds, all)
	b.single.Addf("%d ranges, %d delivered sends a second: the feeds' share of the CPU time | %.0f %%", cfg.Ranges, cfg.Nodes*spreadRate, 100*feeds/all)
	b.single.Addf("the Raft messages of such a send | %.1f", send.RaftMessages)
}

// cores divides the nodes' CPU time by that of the raftstore's busiest job. Goroutines that the profile cannot tell apart count
// with their mean.
func (b *bench) cores(c *scale.Cluster, cfg scale.Config) {
	name, op := "puts", c.Put
	if cfg.Rooms > 0 {
		name, op = "sends", c.Send
	}
	w := steady(op, cfg.Nodes, writeRate, cycle)
	w.Length = 12 * cycle // for enough samples
	_, cpu := b.profile(c, name, w)
	running, ticks := goroutines(b.t), map[string]float64{}
	for _, s := range cpu {
		if job := s.storeJob(); job != "" {
			ticks[job] += s.count
		}
	}
	all, busiest := cpu.sum(sample.ofNode), 0.0
	for job, sum := range ticks {
		each := max(1, running.sum(func(s sample) bool { return s.storeJob() == job })/float64(cfg.Nodes))
		b.t.Logf("%s: %.0f of %.0f samples, in %.0f goroutines on each node", job, sum, all, each)
		busiest = max(busiest, sum/each)
	}
	if busiest == 0 {
		b.t.Fatal("the profile has no function of the raftstore")
	}
	b.single.Addf("CPUs of %d that %s can keep busy | %.0f", largeCPUs, name, min(largeCPUs, all/busiest))
}

func (b *bench) regions(c *scale.Cluster, cfg scale.Config) {
	name, op := "commit in two ranges", c.Commit
	if cfg.Rooms > 0 {
		name, op = "send", c.Send
		must(b.t, c.LeadApart(b.t.Context()))
	}
	for _, callers := range []int{1, 32} {
		w := scale.Window{Op: op, Length: 5 * time.Second, Load: measure.Load{Callers: callers, WarmUp: 2 * time.Second}}
		trips := b.measure(c, fmt.Sprint(name, ", ", callers), w).RoundTrips
		b.single.Addf("round trips of %d ms for a %s, %d at a time | %.2f", regionTrip.Milliseconds(), name, callers, trips)
	}
}
