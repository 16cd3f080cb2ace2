package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/vipkv/vipkv/chaos/host/limits"
	"github.com/vipkv/vipkv/chaos/observe"
	"github.com/vipkv/vipkv/chaos/proc"
)

// The clusters of -single scale. The nodes share one machine, so each is held to a part of a core: only then do more
// nodes bring more CPU time.
const (
	smallCluster   = 3
	largeCluster   = 6
	nodeCores      = 0.25
	rangesPerNode  = 8
	callersPerNode = 32
	leadersMin     = rangesPerNode * 3 / 4 // of each node, once a cluster counts as balanced
	balanceTimeout = 10 * time.Minute
)

// measureScale compares largeCluster nodes with smallCluster nodes.
func (b *bench) measureScale(ctx context.Context, dir string, r *report) (err error) {
	r.subject, r.Peer = fmt.Sprint(largeCluster, " nodes"), fmt.Sprint(smallCluster, " nodes")
	var groups []*limits.Group
	defer func() {
		err = errors.Join(err, b.close()) // a group can only be removed after its processes
		b.vipkv, b.baseline = nil, nil
		for _, g := range groups {
			err = errors.Join(err, g.Close())
		}
	}()
	for _, nodes := range []int{smallCluster, largeCluster} {
		own := filepath.Join(dir, fmt.Sprint(nodes))
		site := func(node int) (proc.Site, error) {
			g, err := limits.New(fmt.Sprintf("bench%d-%d", nodes, node))
			if err != nil {
				return proc.Site{}, fmt.Errorf("-single scale needs root and control groups of version 1: %w", err)
			}
			groups = append(groups, g)
			return proc.Site{Data: filepath.Join(own, fmt.Sprint("node", node)), Enter: g.Enter}, nil
		}
		fmt.Printf("Filling %d nodes with %d keys in %d ranges.\n", nodes, b.keys, nodes*rangesPerNode)
		b.baseline, b.vipkv = b.vipkv, nil
		if err := b.startBalanced(ctx, proc.Options{Binary: b.vipkvBinary, Dir: own, Nodes: nodes, Site: site}); err != nil {
			return err
		}
	}
	for _, g := range groups {
		if err := g.LimitCPU(nodeCores); err != nil {
			return err
		}
	}
	return b.compareCells(ctx, r)
}

// startBalanced starts b.vipkv, fills and splits it, and waits until each node leads its share of the ranges.
func (b *bench) startBalanced(ctx context.Context, o proc.Options) (err error) {
	if err := os.Mkdir(o.Dir, 0o700); err != nil {
		return err
	}
	if b.vipkv, b.nodes, err = startNodesOfVIPKV(ctx, o, false); err != nil {
		return err
	}
	b.vipkv.callers = o.Nodes * callersPerNode
	if err := b.vipkv.connect(ctx); err != nil {
		return err
	}
	if err := b.vipkv.fill(ctx, b.keys); err != nil {
		return err
	}
	if err := b.splitKeys(ctx, o.Nodes*rangesPerNode); err != nil {
		return err
	}
	return observe.WaitFor(ctx, balanceTimeout, "the leaders spread", func() (string, error) {
		ranges, err := b.nodes.Ranges(ctx)
		leaders := ranges.Leaders()
		for node := 1; node <= o.Nodes; node++ {
			if leaders[node] < leadersMin {
				return fmt.Sprint("leaders by node: ", leaders), err
			}
		}
		return "", err
	})
}
