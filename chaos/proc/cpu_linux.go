package proc

import (
	"errors"
	"fmt"
	"math/rand/v2"

	"github.com/vipkv/vipkv/chaos/host/limits"
)

// cpuLimit has the control groups of Options.CPU.
type cpuLimit struct {
	share  float64
	groups []*limits.Group
}

// add makes the group of a new node, and returns its Site.Enter.
func (l *cpuLimit) add() (enter func() error, _ error) {
	g, err := limits.New(fmt.Sprint("node", rand.Uint64())) // a program may have several clusters
	if err != nil {
		return nil, fmt.Errorf("a limit on CPU time needs root, and cgroups of version 1: %w", err)
	}
	l.groups = append(l.groups, g)
	return g.Enter, g.LimitCPU(l.share)
}

// close removes the groups, whose processes must have ended.
func (l *cpuLimit) close() (err error) {
	for _, g := range l.groups {
		err = errors.Join(err, g.Close())
	}
	return err
}

// LimitCPU holds each node, also one that joins later, to a share of a core. 0 lifts the limit. It affects only a cluster
// with Options.CPU.
func (c *Cluster) LimitCPU(share float64) (err error) {
	c.cpu.share = share
	for _, g := range c.cpu.groups {
		err = errors.Join(err, g.LimitCPU(share))
	}
	return err
}
