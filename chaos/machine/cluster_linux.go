package machine

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/vipkv/vipkv/chaos/host/disk"
	"github.com/vipkv/vipkv/chaos/host/limits"
	"github.com/vipkv/vipkv/chaos/host/netns"
	"github.com/vipkv/vipkv/chaos/proc"
)

const diskBytes = 1 << 30 // size of each node's disk; the image files are sparse

// machine holds the disk and the control groups of one node's emulated machine.
type machine struct {
	disk  *disk.Disk
	group *limits.Group
}

// Cluster is a cluster with a separate machine for each node. This program runs on the clients' machine.
type Cluster struct {
	*proc.Cluster
	Net *netns.Network

	dir      string
	machines map[int]*machine // by node number
	gone     map[int]bool     // nodes that the fault "wipe" has removed permanently
}

// Probe returns an error if this host lacks something that a Cluster needs. The program must run in a sandbox.
func Probe() error { return errors.Join(netns.Probe(), disk.Probe(), limits.Probe()) }

// New creates a cluster, starts it, and waits until it is healthy. If New fails, it closes the cluster itself. New
// overrides o.Site. seed determines which packets are lost.
func New(ctx context.Context, o proc.Options, seed uint64) (c *Cluster, err error) {
	c = &Cluster{dir: o.Dir, machines: map[int]*machine{}, gone: map[int]bool{}}
	defer func() {
		if err != nil {
			err = errors.Join(err, c.Close())
		}
	}()
	if c.Net, err = netns.New(seed); err != nil {
		return c, err
	}
	o.Site = c.site
	c.Cluster, err = proc.New(ctx, o)
	return c, err
}

// site creates the machine of node n.
func (c *Cluster) site(n int) (s proc.Site, err error) {
	host := netns.Host(n)
	if err := c.Net.AddHost(host); err != nil {
		return s, err
	}
	m := &machine{}
	m.disk, err = disk.New(filepath.Join(c.dir, "disk"+strconv.Itoa(n)), diskBytes)
	if err != nil {
		return s, err
	}
	if m.group, err = limits.New("node" + strconv.Itoa(n)); err != nil {
		return s, errors.Join(err, m.disk.Close())
	}
	c.machines[n] = m
	return proc.Site{
		IP: c.Net.Addr(host).String(), Data: filepath.Join(m.disk.Path(), "data"),
		Enter: func() error { return errors.Join(m.group.Enter(), c.Net.Enter(host)) },
	}, nil
}

// Close thaws frozen disks, kills all processes, and removes the machines.
func (c *Cluster) Close() error {
	var errs []error
	for _, m := range c.machines {
		errs = append(errs, m.disk.Thaw())
	}
	if c.Cluster != nil {
		errs = append(errs, c.Cluster.Close())
	}
	for _, m := range c.machines {
		errs = append(errs, m.disk.Close(), m.group.Close())
	}
	if c.Net != nil {
		errs = append(errs, c.Net.Close())
	}
	return errors.Join(errs...)
}

// Nodes returns all nodes that have not been removed permanently, whether or not they are running.
func (c *Cluster) Nodes() (out []int) {
	for n := 1; n <= c.Len(); n++ {
		if !c.gone[n] {
			out = append(out, n)
		}
	}
	return out
}

// Others returns the same nodes as Nodes, except n.
func (c *Cluster) Others(n int) []int {
	return slices.DeleteFunc(c.Nodes(), func(o int) bool { return o == n })
}

// WaitReady waits until all nodes listed by Nodes are live, and all ranges have a leader and all their replicas.
func (c *Cluster) WaitReady(ctx context.Context) error { return c.WaitHealthy(ctx, len(c.Nodes())) }

// restartExited restarts the nodes that have exited. If expected is false, an exit is an error, and no node is
// restarted.
func (c *Cluster) restartExited(expected bool) error {
	for _, n := range slices.DeleteFunc(c.Nodes(), c.Running) {
		if !expected {
			return errors.Join(fmt.Errorf("node %d has exited unexpectedly", n), c.WaitEnded(0, n))
		}
		if err := c.Start(n); err != nil {
			return err
		}
	}
	return nil
}
