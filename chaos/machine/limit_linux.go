package machine

import (
	"context"
	"errors"
	"fmt"

	"golang.org/x/sys/unix"

	"github.com/vipkv/vipkv/chaos/limits"
)

const (
	starvedShare   = 0.05    // fraction of one processor that the fault "cpu" leaves a node
	memorySlack    = 2 << 20 // bytes by which the memory limit first exceeds the memory in use
	memorySlackMax = 64 << 20
)

func limitFaults() []Fault {
	return []Fault{
		{Name: "cpu", Text: "the node that leads most ranges has little processor time",
			Minority: true, aim: leader, hurt: starve},
		{Name: "memory", Text: "a node has hardly more memory than it uses, and may be killed for it",
			Minority: true, Ends: true, aim: anyone, hurt: squeeze},
	}
}

func starve(_ context.Context, h *hurt) error {
	g := h.box().group
	before, err := g.Throttled()
	if err != nil {
		return err
	}
	if err := g.LimitCPU(starvedShare); err != nil {
		return err
	}
	h.mendAfter(func() (bool, string, error) {
		after, err := g.Throttled()
		return after > before, fmt.Sprintf("the node's CPU was throttled %d times", after-before), err
	}, func() error { return g.LimitCPU(0) })
	return nil
}

func squeeze(_ context.Context, h *hurt) error {
	g, p := h.box().group, h.c.Process(h.node())
	_, before, err := g.Memory()
	if err != nil {
		return err
	}
	limit, err := limitMemory(g)
	if err != nil {
		return err
	}
	h.mendAfter(func() (bool, string, error) {
		_, after, err := g.Memory()
		evidence := fmt.Sprintf("the node hit its limit of %d MiB %d times", limit>>20, after-before)
		if !p.Running() {
			evidence += ", and was killed for it"
		}
		return after > before, evidence, err
	}, func() error { return g.LimitMemory(0) })
	return nil
}

// limitMemory sets a limit a little above the memory in use, and returns the limit. The node keeps allocating, so it
// may exceed the limit before that is set. The kernel then refuses the limit, and limitMemory retries with twice the
// slack.
func limitMemory(g *limits.Group) (limit uint64, err error) {
	for slack := uint64(memorySlack); slack <= memorySlackMax; slack *= 2 {
		used, err := g.Anonymous()
		if err != nil {
			return 0, err
		}
		limit = used + slack
		if err = g.LimitMemory(limit); !errors.Is(err, unix.EBUSY) {
			return limit, err
		}
	}
	return 0, fmt.Errorf("the node needs more than %d MiB at once", limit>>20)
}
