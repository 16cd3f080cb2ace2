package machine

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"

	"github.com/vipkv/vipkv/chaos/netns"
)

// pairFaults separate two nodes from each other; all other nodes reach both.
func pairFaults() []Fault {
	return []Fault{
		{Name: "cut-pair", Minority: true, aim: leaderAndOracle, hurt: cutPair,
			Text: "a node that leads ranges and the one that hands out timestamps do not reach each other"},
		{Name: "cut", Minority: true, aim: leaderAndOracle, hurt: cutOneWay,
			Text: "what a node that leads ranges sends to the one that hands out timestamps is lost"},
	}
}

// leaderAndOracle returns two nodes. The second is the oracle: the leader of the system range, which hands out
// timestamps. The first is the node that leads the most ranges among the others.
func leaderAndOracle(ctx context.Context, c *Cluster, _ *rand.Rand) ([]int, error) {
	ranges, err := c.LedRanges(ctx)
	if err != nil {
		return nil, err
	}
	oracle := int(ranges[0].LeaderStore)
	if len(c.Nodes()) < 2 {
		return nil, errors.New("there is only one node")
	}
	best := cmp.Or(ranges.MostLeaders(oracle), c.others(oracle)[0])
	return []int{best, oracle}, nil
}

// cutPair cuts the link between two nodes in both directions.
func cutPair(_ context.Context, h *hurt) error {
	a, b := netns.Host(h.nodes[0]), netns.Host(h.nodes[1])
	h.cut([]way{{a, b}, {b, a}}, true)
	return nil
}

// cutOneWay drops all packets from the first node to the second.
func cutOneWay(_ context.Context, h *hurt) error {
	h.cut([]way{{netns.Host(h.nodes[0]), netns.Host(h.nodes[1])}}, true)
	return nil
}
