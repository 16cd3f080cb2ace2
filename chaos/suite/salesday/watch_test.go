//go:build linux

package salesday_test

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/vipkv/vipkv/chaos/measure"
	"github.com/vipkv/vipkv/chaos/observe"
	"github.com/vipkv/vipkv/chaos/report"
	"github.com/vipkv/vipkv/kv/client"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

const sampleEvery = 2 * time.Second

// sample is the cluster at one time of the shop's clock.
type sample struct {
	at            int64
	ranges        int
	changes       int // ranges that got a new leader, new replicas or new bounds, since the day began
	nodes, needed uint32
	leaders       map[uint64]leadership // by range, of those that have one
	load          map[int]float64       // by node, as vipkv range top shows it
	processor     map[int]float64       // by node, the seconds that its process has used
}

// busiest returns the load of the busiest node as a multiple of the mean, and the load of all.
func (s sample) busiest() (ratio, total float64) {
	for _, load := range s.load {
		ratio, total = max(ratio, load), total+load
	}
	if total == 0 { // a new driver knows no load yet
		return 0, 0
	}
	return ratio * float64(len(s.load)) / total, total
}

// busiestNode returns the node with the most load.
func (s sample) busiestNode() (node int) {
	for n, load := range s.load {
		if node == 0 || load > s.load[node] {
			node = n
		}
	}
	return node
}

// watcher takes samples of a cluster.
type watcher struct {
	admin *client.Admin
	now   func() int64

	// Owned by run.
	placed  map[uint64][3]uint64 // each range's leader and epoch
	changes int

	mu      sync.Mutex
	http    map[int]string // of the running nodes
	samples []sample
}

// run takes samples until ctx ends. It skips those that fail, as they may while the driver moves.
func (w *watcher) run(ctx context.Context) {
	for ok := true; ok; ok = observe.Sleep(ctx, sampleEvery) == nil {
		if s, err := w.take(ctx); err == nil {
			w.mu.Lock()
			w.samples = append(w.samples, s)
			w.mu.Unlock()
		}
	}
}

func (w *watcher) take(ctx context.Context) (s sample, err error) {
	ctx, cancel := context.WithTimeout(ctx, 2*sampleEvery)
	defer cancel()
	top, err := w.admin.TopRanges(ctx, 1)
	if err != nil {
		return s, err
	}
	pools, err := w.admin.Capacity(ctx)
	if err != nil {
		return s, err
	}
	ranges, err := observe.List(ctx, w.admin)
	if err != nil {
		return s, err
	}
	w.countChanges(ranges)
	s = sample{at: w.now(), ranges: len(ranges), changes: w.changes, load: map[int]float64{}, processor: map[int]float64{}}
	s.leaders = map[uint64]leadership{}
	for _, r := range ranges {
		if r.LeaderStore != 0 {
			s.leaders[r.Id] = leadership{r.LeaderStore, r.Term}
		}
	}
	for _, n := range top.Nodes {
		s.load[int(n.NodeId)] = n.Load
	}
	for _, p := range pools {
		s.nodes, s.needed = s.nodes+p.Nodes, s.needed+p.NodesNeeded
	}
	w.mu.Lock()
	addresses := maps.Clone(w.http)
	w.mu.Unlock()
	for n, address := range addresses {
		if seconds, err := measure.Metric(ctx, "process_cpu_seconds_total", address); err == nil { // a node that has ended has no figure
			s.processor[n] = seconds
		}
	}
	return s, nil
}

func (w *watcher) countChanges(ranges []*vipkvpb.RangeInfo) {
	placed := map[uint64][3]uint64{}
	for _, r := range ranges {
		placed[r.Id] = [3]uint64{r.LeaderStore, r.EpochVersion, r.EpochConf}
		if old, ok := w.placed[r.Id]; ok && old != placed[r.Id] {
			w.changes++
		}
	}
	w.placed = placed
}

func (w *watcher) add(node int, address string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.http[node] = address
}

// since returns the samples from a time on.
func (w *watcher) since(from int64) []sample {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(w.samples), func(s sample) bool { return s.at < from })
}

// plots draws the samples of the given number of nodes.
func (w *watcher) plots(nodes int) []report.Plot {
	all := w.since(0)
	line := func(name string, value func(i int) (float64, bool)) report.Line {
		l := report.Line{Name: name}
		for i, s := range all {
			if v, ok := value(i); ok {
				l.Points = append(l.Points, report.Point{At: s.at, Value: v})
			}
		}
		return l
	}
	loads := report.Plot{Title: "Load by node", Note: "In small puts per second, as vipkv range top shows it."}
	processors := report.Plot{Title: "Processor time by node", Note: "In percent of one processor."}
	for n := 1; n <= nodes; n++ {
		loads.Lines = append(loads.Lines, line(fmt.Sprint("node ", n), func(i int) (float64, bool) {
			load, ok := all[i].load[n]
			return load, ok
		}))
		processors.Lines = append(processors.Lines, line(fmt.Sprint("node ", n), func(i int) (float64, bool) {
			before, s := all[max(0, i-2)], all[i]
			used := s.processor[n] - before.processor[n]
			return 100 * used / time.Duration(s.at-before.at).Seconds(), used > 0 && before.processor[n] > 0
		}))
	}
	return []report.Plot{
		{Title: "Ranges", Lines: []report.Line{
			line("ranges", func(i int) (float64, bool) { return float64(all[i].ranges), true }),
			line("changed since the last sample", func(i int) (float64, bool) {
				return float64(all[i].changes - all[max(0, i-1)].changes), true
			})}},
		loads, processors,
		{Title: "Nodes", Lines: []report.Line{
			line("live", func(i int) (float64, bool) { return float64(all[i].nodes), true }),
			line("needed, by vipkv capacity", func(i int) (float64, bool) { return float64(all[i].needed), true })}},
	}
}
