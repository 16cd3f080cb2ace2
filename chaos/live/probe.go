package live

import (
	"fmt"
	"math/rand/v2"
	"strconv"

	"github.com/vipkv/vipkv/chaos/history"
)

// probe is a workload that measures availability. Each key has one client, which writes increasing numbers to it. probe
// implements workload.Workload.
type probe struct {
	keys  []string
	count []int // number of values written to each key
}

const probeName = "probe"

func newProbe(prefix string, keys int) *probe {
	p := &probe{count: make([]int, keys)}
	for i := range keys {
		p.keys = append(p.keys, fmt.Sprintf("%s%s/%02d", prefix, probeName, i))
	}
	return p
}

func (p *probe) Name() string         { return probeName }
func (p *probe) Clients() int         { return len(p.keys) }
func (p *probe) Setup() []history.Op  { return nil }
func (p *probe) Ended(op *history.Op) {}

func (p *probe) Draw(_ *rand.Rand, slot int) history.Op {
	p.count[slot]++
	return history.Op{Workload: probeName, Kind: history.Write, Key: p.keys[slot],
		Arg: strconv.Itoa(p.count[slot])}
}

func (p *probe) Final() (ops []history.Op) {
	for _, k := range p.keys {
		ops = append(ops, history.Op{Workload: probeName, Kind: history.Read, Key: k})
	}
	return ops
}
