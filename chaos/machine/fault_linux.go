package machine

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"

	"github.com/vipkv/vipkv/chaos/history"
)

// Fault is one way to break machines.
type Fault struct {
	Name string
	// Once is true if a long run injects the fault only in its last round, because it changes the cluster for good.
	Once bool

	stalls bool // writes may stop while the fault lasts; otherwise they must go on
	ends   bool // the fault may end a node's process; otherwise that is an error
	// aim chooses the nodes to hit.
	aim func(ctx context.Context, c *Cluster, r *rand.Rand) ([]int, error)
	// run starts the fault, calls in.hold, records the evidence with in.saw, and ends the fault.
	run func(ctx context.Context, in *injection) error
}

// Faults returns all faults of this package. The comments of their functions describe them.
func Faults() []Fault {
	return []Fault{
		{Name: "kill", aim: leader, run: kill, ends: true},
		{Name: "kill-all", aim: everyone, run: kill, ends: true, stalls: true},
		{Name: "pause", aim: leader, run: suspend},
		{Name: "stop", aim: leader, run: terminate, ends: true},
		{Name: "power-loss", aim: leader, run: losePower, ends: true},
		{Name: "power-loss-all", aim: everyone, run: losePower, ends: true, stalls: true},
		{Name: "rolling-restart", aim: everyone, run: restartEach, ends: true},
		{Name: "isolate", aim: leader, run: isolate},
		{Name: "cut-send", aim: leader, run: cutSend},
		{Name: "cut-receive", aim: leader, run: cutReceive},
		{Name: "cut-client", aim: leader, run: cutClient},
		{Name: "swizzle", aim: everyone, run: swizzle, stalls: true},
		{Name: "bad-network", aim: everyone, run: badNetwork},
		{Name: "cut-pair", aim: leaderAndOracle, run: cutPair},
		{Name: "cut", aim: leaderAndOracle, run: cutOneWay},
		{Name: "disk-stall", aim: leader, run: stall, stalls: true}, // package failover measures the gap
		{Name: "disk-slow", aim: leader, run: slow},
		{Name: "disk-full", aim: filled, run: full, ends: true},
		{Name: "cpu", aim: leader, run: starve},
		{Name: "memory", aim: anyone, run: squeeze, ends: true},
		{Name: "unmount", aim: leader, run: unmount, ends: true},
		{Name: "twin", aim: leader, run: twin, ends: true},
		{Name: "wipe", aim: anyone, run: wipe, ends: true, Once: true},
		{Name: "add-node", aim: everyone, run: addNode, Once: true},
	}
}

// FaultNamed returns the fault with this name.
func FaultNamed(name string) (Fault, error) {
	for _, f := range Faults() {
		if f.Name == name {
			return f, nil
		}
	}
	return Fault{}, fmt.Errorf("no fault %q", name)
}

// injection is a fault in progress.
type injection struct {
	c      *Cluster
	nodes  []int // the nodes that the fault hits
	node   int   // the first of them
	*box         // the machine of that node
	r      *rand.Rand
	hold   func() // returns when the fault is to end
	record history.Fault
}

// saw records whether the fault has had its effect, and the evidence.
func (in *injection) saw(effect bool, format string, args ...any) {
	in.record.Effective, in.record.Evidence = effect, fmt.Sprintf(format, args...)
}

// holdForEffect holds a fault whose effect may come late on a busy machine. After in.hold it calls look until that has
// recorded the effect with saw, but at most for extensionMax.
func (in *injection) holdForEffect(look func() error) (err error) {
	in.hold()
	extend(func() bool {
		err = look()
		return in.record.Effective || err != nil
	})
	return err
}

// Inject injects a fault into nodes, calls hold, ends the fault, and returns its record without the times. It restarts
// the nodes that have ended, and returns an error if the fault was not allowed to end them.
func (c *Cluster) Inject(ctx context.Context, f Fault, nodes []int, r *rand.Rand, hold func()) (
	history.Fault, error) {
	in := &injection{c: c, nodes: nodes, node: nodes[0], box: c.boxes[nodes[0]], r: r, hold: hold}
	in.record.Name = f.Name
	var names []string
	for _, n := range nodes {
		in.record.Nodes = append(in.record.Nodes, uint64(n))
		names = append(names, fmt.Sprint(n))
	}
	if in.record.Target = "node " + strings.Join(names, ", "); len(nodes) == len(c.Nodes()) {
		in.record.Target = "all"
	}
	c.Net.ResetCounters()
	err := f.run(ctx, in)
	c.Net.Mend()
	if err == nil {
		err = c.startEnded(f.ends)
	}
	if err != nil {
		err = fmt.Errorf("%s of %s: %w", f.Name, in.record.Target, err)
	}
	return in.record, err
}

// anyone returns a random node.
func anyone(_ context.Context, c *Cluster, r *rand.Rand) ([]int, error) {
	nodes := c.Nodes()
	return nodes[r.IntN(len(nodes)):][:1], nil
}

// everyone returns all nodes.
func everyone(_ context.Context, c *Cluster, _ *rand.Rand) ([]int, error) { return c.Nodes(), nil }

// leader returns the node that leads the most ranges.
func leader(ctx context.Context, c *Cluster, _ *rand.Rand) ([]int, error) {
	ranges, err := c.LedRanges(ctx)
	return []int{ranges.MostLeaders(0)}, err
}

// leaderAndOracle returns two nodes. The second is the oracle: the leader of the system range, which hands out
// timestamps. The first is the node that leads the most ranges among the others.
func leaderAndOracle(ctx context.Context, c *Cluster, _ *rand.Rand) ([]int, error) {
	ranges, err := c.LedRanges(ctx)
	if err != nil || len(c.Nodes()) < 2 {
		return nil, cmp.Or(err, errors.New("there is only one node"))
	}
	oracle := int(ranges[0].LeaderStore)
	return []int{cmp.Or(ranges.MostLeaders(oracle), c.Others(oracle)[0]), oracle}, nil
}
