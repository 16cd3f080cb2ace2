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
	// LastRoundOnly marks a fault that changes the cluster permanently. A long run goes through all faults in several
	// rounds, and injects such a fault only in the last round.
	LastRoundOnly bool

	mayStall bool // true: writes may stop while the fault lasts; false: they must go on
	mayExit  bool // true: the fault may end a node's process; false: an exit is an error
	// aim chooses the nodes to hit.
	aim func(ctx context.Context, c *Cluster, r *rand.Rand) ([]int, error)
	// run starts the fault, calls in.hold, records the evidence with in.setEffect, and ends the fault.
	run func(ctx context.Context, in *injection) error
}

// Faults returns all faults of this package. Each is described at its run function.
func Faults() []Fault {
	return []Fault{
		{Name: "kill", aim: leader, run: kill, mayExit: true},
		{Name: "kill-all", aim: allNodes, run: kill, mayExit: true, mayStall: true},
		{Name: "pause", aim: leader, run: suspend},
		{Name: "stop", aim: leader, run: terminate, mayExit: true},
		{Name: "power-loss", aim: leader, run: losePower, mayExit: true},
		{Name: "power-loss-all", aim: allNodes, run: losePower, mayExit: true, mayStall: true},
		{Name: "rolling-restart", aim: allNodes, run: restartEach, mayExit: true},
		{Name: "move-leaders", aim: allNodes, run: moveLeaders},
		{Name: "isolate", aim: leader, run: isolate},
		{Name: "cut-send", aim: leader, run: cutSend},
		{Name: "cut-receive", aim: leader, run: cutReceive},
		{Name: "cut-client", aim: leader, run: cutClient},
		{Name: "swizzle", aim: allNodes, run: swizzle, mayStall: true},
		{Name: "bad-network", aim: allNodes, run: badNetwork},
		{Name: "cut-pair", aim: leaderAndOracle, run: cutPair},
		{Name: "cut", aim: leaderAndOracle, run: cutOneWay},
		{Name: "disk-stall", aim: leader, run: stallDisk, mayStall: true},
		{Name: "disk-slow", aim: leader, run: slowDisk},
		{Name: "disk-full", aim: fillLeader, run: fillDisk, mayExit: true},
		{Name: "cpu", aim: leader, run: starveCPU},
		{Name: "memory", aim: anyNode, run: squeezeMemory, mayExit: true},
		{Name: "unmount", aim: leader, run: unmount, mayExit: true},
		{Name: "twin", aim: leader, run: twin, mayExit: true},
		{Name: "wipe", aim: anyNode, run: wipe, mayExit: true, LastRoundOnly: true},
		{Name: "add-node", aim: allNodes, run: addNode, LastRoundOnly: true},
	}
}

// FaultNamed returns the fault with this name.
func FaultNamed(name string) (Fault, error) {
	for _, f := range Faults() {
		if f.Name == name {
			return f, nil
		}
	}
	return Fault{}, fmt.Errorf("unknown fault %q", name)
}

// injection is a fault in progress.
type injection struct {
	c        *Cluster
	nodes    []int // the nodes that the fault hits
	node     int   // nodes[0]
	*machine       // the machine of nodes[0]
	r        *rand.Rand
	hold     func()        // blocks until it is time to end the fault
	record   history.Fault // the result of Inject
}

// setEffect records whether the fault has had its effect, and the evidence.
func (in *injection) setEffect(effect bool, format string, args ...any) {
	in.record.Effective, in.record.Evidence = effect, fmt.Sprintf(format, args...)
}

// holdForEffect is like in.hold, for a fault whose effect may appear late on a busy machine. After in.hold returns,
// holdForEffect calls check repeatedly until an effect is recorded, but at most for extensionMax.
func (in *injection) holdForEffect(check func() error) (err error) {
	in.hold()
	extendUntil(func() bool {
		err = check()
		return in.record.Effective || err != nil
	})
	return err
}

// Inject injects a fault into nodes, calls hold, ends the fault, and returns a record of it. The caller must fill in
// the record's Start and End. If nodes have exited, Inject restarts them, or returns an error if this fault must not
// cause exits.
func (c *Cluster) Inject(ctx context.Context, f Fault, nodes []int, r *rand.Rand, hold func()) (
	history.Fault, error) {
	in := &injection{c: c, nodes: nodes, node: nodes[0], machine: c.machines[nodes[0]],
		r: r, hold: hold}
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
	c.Net.HealAll()
	if err == nil {
		err = c.restartExited(f.mayExit)
	}
	if err != nil {
		err = fmt.Errorf("%s of %s: %w", f.Name, in.record.Target, err)
	}
	return in.record, err
}

// anyNode returns a random node.
func anyNode(_ context.Context, c *Cluster, r *rand.Rand) ([]int, error) {
	nodes := c.Nodes()
	return nodes[r.IntN(len(nodes)):][:1], nil
}

// allNodes returns all nodes.
func allNodes(_ context.Context, c *Cluster, _ *rand.Rand) ([]int, error) { return c.Nodes(), nil }

// leader returns the node that leads the most ranges.
func leader(ctx context.Context, c *Cluster, _ *rand.Rand) ([]int, error) {
	ranges, err := c.WaitLeaders(ctx)
	return []int{ranges.TopLeader(0)}, err
}

// leaderAndOracle returns two nodes. The second is the timestamp oracle, which is the leader of the system range. The
// first is the node, other than the oracle, that leads the most ranges.
func leaderAndOracle(ctx context.Context, c *Cluster, _ *rand.Rand) ([]int, error) {
	ranges, err := c.WaitLeaders(ctx)
	if err != nil || len(c.Nodes()) < 2 {
		return nil, cmp.Or(err, errors.New("there is only one node"))
	}
	oracle := int(ranges[0].LeaderStore)
	return []int{cmp.Or(ranges.TopLeader(oracle), c.Others(oracle)[0]), oracle}, nil
}
