package machine

import (
	"context"
	"errors"
	"fmt"

	"golang.org/x/sys/unix"

	"github.com/vipkv/vipkv/chaos/host/limits"
)

const (
	starvedShare   = 0.05     // fraction of one processor that the fault "cpu" leaves a node
	memorySlack    = 2 << 20  // initial margin of the memory limit above the usage, in bytes
	memorySlackMax = 64 << 20 // largest margin that limitMemory tries
)

// starveCPU leaves a node little processor time.
func starveCPU(_ context.Context, in *injection) error {
	before, err := in.group.Throttled()
	if err == nil {
		err = in.group.LimitCPU(starvedShare)
	}
	if err != nil {
		return err
	}
	err = in.holdForEffect(func() error {
		after, err := in.group.Throttled()
		in.setEffect(after > before, "the node's CPU was throttled %d times", after-before)
		return err
	})
	return errors.Join(err, in.group.LimitCPU(0))
}

// squeezeMemory limits a node's memory to little more than its current usage. The kernel may then kill the node.
func squeezeMemory(_ context.Context, in *injection) error {
	before, err := in.group.MemoryLimitHits()
	if err != nil {
		return err
	}
	limit, err := limitMemory(in.group)
	if err != nil {
		return err
	}
	err = in.holdForEffect(func() error {
		after, err := in.group.MemoryLimitHits()
		in.setEffect(after > before, "the node hit its limit of %d MiB %d times; killed for it: %v",
			limit>>20, after-before, !in.c.Running(in.node))
		return err
	})
	return errors.Join(err, in.group.LimitMemory(0))
}

// limitMemory sets a limit a little above the memory in use, and returns the limit. The node keeps allocating, so its
// usage may pass the limit before the limit is set. The kernel then refuses the limit, and limitMemory retries with
// twice the margin.
func limitMemory(g *limits.Group) (limit uint64, err error) {
	for slack := uint64(memorySlack); slack <= memorySlackMax; slack *= 2 {
		used, err := g.AnonymousBytes()
		if err != nil {
			return 0, err
		}
		limit = used + slack
		if err = g.LimitMemory(limit); !errors.Is(err, unix.EBUSY) {
			return limit, err
		}
	}
	return 0, fmt.Errorf("set a memory limit: the node already uses more than %d MiB", limit>>20)
}
