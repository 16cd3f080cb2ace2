package machine

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"

	"github.com/vipkv/vipkv/chaos/history"
)

// Fault is one way to break machines.
type Fault struct {
	Name string // name of the fault in package nemesis
	Text string // description in one sentence
	// Minority is true if each range keeps a majority of its replicas, so that writes must go on.
	Minority bool
	// Once is true if a long run injects the fault only in its last round, because it changes the cluster for good.
	Once bool
	// Ends is true if the fault may end a node's process. For other faults that is an error.
	Ends bool
	// aim chooses the nodes to hit.
	aim func(ctx context.Context, c *Cluster, r *rand.Rand) ([]int, error)
	// hurt injects the fault and sets hurt.mend.
	hurt func(ctx context.Context, h *hurt) error
}

// hurt is the state of one injection, which the fault's function fills in.
type hurt struct {
	c     *Cluster
	nodes []int // the nodes that the fault hits
	r     *rand.Rand
	// mend ends the fault. It also reports whether the fault had its effect, and the evidence.
	mend func(ctx context.Context) (bit bool, evidence string, err error)
}

// mendAfter sets mend for a fault whose effect may come late on a busy machine. The fault lasts until look sees the
// effect, but at most goOnWithin longer than planned. Then undo ends it.
func (h *hurt) mendAfter(look func() (bit bool, evidence string, err error), undo func() error) {
	h.mend = func(context.Context) (bit bool, evidence string, err error) {
		goOn(func() bool {
			bit, evidence, err = look()
			return bit || err != nil
		})
		return bit, evidence, errors.Join(err, undo())
	}
}

// node returns the only node that is hit.
func (h *hurt) node() int { return h.nodes[0] }

func (h *hurt) box() *box { return h.c.boxes[h.node()] }

// Injection is a fault in progress.
type Injection struct {
	fault Fault
	hurt  *hurt
	done  history.Fault // the record that Mend completes and returns
}

// Aim chooses the nodes that a fault is to hit.
func (c *Cluster) Aim(ctx context.Context, f Fault, r *rand.Rand) ([]int, error) {
	nodes, err := f.aim(ctx, c, r)
	if err != nil {
		return nil, fmt.Errorf("aim %s: %w", f.Name, err)
	}
	return nodes, nil
}

// Inject injects a fault into nodes. The caller must call Mend, even if ctx has ended.
func (c *Cluster) Inject(ctx context.Context, f Fault, nodes []int, r *rand.Rand) (
	*Injection, error) {
	i := &Injection{fault: f, hurt: &hurt{c: c, nodes: nodes, r: r}}
	i.done.Name = f.Name
	var names []string
	for _, n := range nodes {
		i.done.Nodes = append(i.done.Nodes, uint64(n))
		names = append(names, fmt.Sprint(n))
	}
	if i.done.Target = "node " + strings.Join(names, ", "); len(nodes) == len(c.Nodes()) {
		i.done.Target = "all"
	}
	if err := f.hurt(ctx, i.hurt); err != nil {
		return nil, fmt.Errorf("inject %s into %s: %w", f.Name, i.done.Target, err)
	}
	return i, nil
}

// Mend ends the fault and reports whether it had an effect. It restarts the nodes that have ended, and returns an
// error if the fault was not allowed to end them. The caller fills in the times.
func (i *Injection) Mend(ctx context.Context) (history.Fault, error) {
	var err error
	i.done.Bit, i.done.Evidence, err = i.hurt.mend(ctx)
	if err != nil {
		return i.done, fmt.Errorf("mend %s of %s: %w", i.done.Name, i.done.Target, err)
	}
	ended, err := i.hurt.c.startEnded()
	for n, code := range ended {
		if !i.fault.Ends {
			err = errors.Join(err, fmt.Errorf("%s of %s: node %d ended with code %d",
				i.done.Name, i.done.Target, n, code))
		}
	}
	return i.done, err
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

// Faults returns all faults of this package.
func Faults() []Fault {
	var all []Fault
	for _, some := range [][]Fault{
		processFaults(), netFaults(), pairFaults(), diskFaults(), limitFaults(), dirFaults(),
		memberFaults(),
	} {
		all = append(all, some...)
	}
	return all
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
