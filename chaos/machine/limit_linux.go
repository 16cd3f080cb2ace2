package machine

import (
	"context"
	"errors"
	"fmt"

	"golang.org/x/sys/unix"

	"github.com/vipkv/vipkv/chaos/limits"
)

const (
	starvedShare   = 0.05    // of one processor
	memorySlack    = 2 << 20 // above the memory in use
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
		return after > before, fmt.Sprintf("it had to wait for its share %d times", after-before), err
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
		evidence := fmt.Sprintf("it ran against its limit of %d MiB %d times", limit>>20, after-before)
		if !p.Running() {
			evidence += ", and was killed for it"
		}
		return after > before, evidence, err
	}, func() error { return g.LimitMemory(0) })
	return nil
}

// limitMemory sets a limit a little above the memory in use, and returns it. The kernel refuses a limit that the group
// has reached already: its figure for the memory in use is old, and the node goes on meanwhile.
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
