package scale

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/vipkv/vipkv/chaos/bubble"
	"github.com/vipkv/vipkv/chaos/measure"
)

const raftMetric, pushedMetric = "vipkv_raftstore_messages_received_total", "vipkv_watch_pushed_changes_total"

// Window is one measurement. The load runs without a break through its warm-up and the window.
type Window struct {
	measure.Load
	// Op is the call. With nil and the zero Load, the cluster is idle, and a Cost is that of one node in one second.
	Op     measure.Op
	Length time.Duration
	// Profile, if set, is called at the start of the window, and its result at the end.
	Profile func() (stop func())
}

// Cost is the mean cost of one call, with the cluster's background work.
type Cost struct {
	Packets, Bytes float64 // between nodes
	RaftMessages   float64
	Pushed         float64 // changes that leaders have pushed to the nodes with watches
	// Busiest is the packets of the node that sends the most, divided by the mean of all nodes.
	Busiest float64
	// CPU is the real CPU time of the nodes, the clients and the simulated network.
	CPU time.Duration
	// RoundTrips is the latency, divided by Config.RoundTrip.
	RoundTrips float64
	// Delivery is the time from the start of a send to its arrival at a member. It is 0 if nobody is online.
	Delivery time.Duration
}

// reading has the counters that can be read in no virtual time.
type reading struct {
	calls int64
	sent  []bubble.Traffic // by node
	cpu   time.Duration
}

// CPUTime returns the real CPU time of this process so far.
func CPUTime() time.Duration {
	var used syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &used) // fails only for invalid arguments
	return time.Duration(used.Utime.Nano() + used.Stime.Nano())
}

func (c *Cluster) read(calls *atomic.Int64) reading {
	r, all := reading{calls: calls.Load(), cpu: CPUTime()}, c.addrs()
	for _, from := range all {
		r.sent = append(r.sent, c.nodes.Net.Sent(from, all...))
	}
	return r
}

// addMetrics adds the nodes' counters to sums, multiplied by sign. It asks all nodes at once, so that little time passes.
func (c *Cluster) addMetrics(ctx context.Context, sums map[string]float64, sign float64) error {
	var mu sync.Mutex
	return each(c.cfg.Nodes, c.cfg.Nodes, func(i int) error {
		values, err := c.nodes.NodeMetrics(ctx, i+1)
		if err != nil {
			return err
		}
		mu.Lock()
		defer mu.Unlock()
		for _, name := range []string{raftMetric, pushedMetric} {
			value, ok := values[name]
			if !ok {
				return fmt.Errorf("node %d has no metric %s", i+1, name)
			}
			sums[name] += sign * value
		}
		return nil
	})
}

// Measure runs a window. It fails if a call fails, or if an online user does not get each message once and in order.
func (c *Cluster) Measure(ctx context.Context, w Window) (cost Cost, err error) {
	var calls atomic.Int64
	var first, last reading
	var began time.Time
	metrics := map[string]float64{}
	tally := w.During(ctx, func(ctx context.Context, call measure.Call) error {
		calls.Add(1)
		return w.Op(ctx, call)
	}, func() {
		err = c.addMetrics(ctx, metrics, -1)
		stop := func() {}
		if w.Profile != nil {
			stop = w.Profile()
		}
		began, first = time.Now(), c.read(&calls)
		time.Sleep(w.Length)
		last = c.read(&calls)
		stop()
		err = cmp.Or(err, c.addMetrics(ctx, metrics, 1))
	})
	n := float64(last.calls - first.calls)
	switch {
	case err != nil:
		return cost, err
	case w.Op == nil:
		n = w.Length.Seconds() * float64(c.cfg.Nodes)
	case tally.Served < tally.Calls:
		return cost, fmt.Errorf("%d of %d calls have failed: %w", tally.Calls-tally.Served, tally.Calls, tally.Err)
	case n == 0:
		return cost, fmt.Errorf("no call has begun in %v", w.Length)
	default:
		cost.RoundTrips = tally.Micros.Mean() / float64(c.cfg.RoundTrip.Microseconds())
	}
	for i, sent := range last.sent {
		packets := float64(sent.Packets-first.sent[i].Packets) / n
		cost.Packets, cost.Busiest = cost.Packets+packets, max(cost.Busiest, packets)
		cost.Bytes += float64(sent.Bytes-first.sent[i].Bytes) / n
	}
	cost.Busiest /= cost.Packets / float64(c.cfg.Nodes)
	cost.RaftMessages, cost.Pushed = metrics[raftMetric]/n, metrics[pushedMetric]/n
	cost.CPU = time.Duration(float64(last.cpu-first.cpu) / n)
	if c.online != nil {
		cost.Delivery, err = c.online.await(ctx, began)
	}
	return cost, err
}
