package machine

import (
	"context"
	"errors"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/vipkv/vipkv/chaos/host/netns"
	"github.com/vipkv/vipkv/chaos/observe"
)

// The worst properties of a link in a bad network (see badLink), and the parameters of swizzle.
const (
	badLoss      = 0.05
	badDuplicate = 0.05
	badDelay     = 20 * time.Millisecond
	badJitter    = 30 * time.Millisecond
	swizzleLinks = 8           // maximum number of links that swizzle cuts
	swizzleStep  = time.Second // between two cuts or two repairs
)

// direction is one direction of a link.
type direction struct{ from, to netns.Host }

// pairs returns the directions from each host in from to each other host in to.
func pairs(from, to []int) (out []direction) {
	for _, a := range from {
		for _, b := range to {
			if a != b {
				out = append(out, direction{netns.Host(a), netns.Host(b)})
			}
		}
	}
	return out
}

// cut cuts links and holds the fault. The fault is effective if at least minDropping of the links drop packets.
func (in *injection) cut(links []direction, minDropping int) error {
	for _, link := range links {
		in.c.Net.Cut(link.from, link.to)
	}
	return in.holdForEffect(func() error {
		dropping := slices.DeleteFunc(slices.Clone(links), func(link direction) bool {
			return in.c.Net.Counters(link.from, link.to).Cut == 0
		})
		in.setEffect(len(dropping) >= minDropping, "%d packets dropped on %d of %d links",
			in.c.Net.Total(nil).Cut, len(dropping), len(links))
		return nil
	})
}

// isolate cuts a node off from all other hosts. Some links are idle, so the fault counts as effective as soon as one
// link drops packets.
func isolate(_ context.Context, in *injection) error {
	all := append(in.c.Nodes(), int(netns.Clients))
	return in.cut(append(pairs(in.nodes, all), pairs(all, in.nodes)...), 1)
}

// cutSend drops all packets from a node to other nodes.
func cutSend(_ context.Context, in *injection) error {
	all := pairs(in.nodes, in.c.Nodes())
	return in.cut(all, len(all))
}

// cutReceive drops all packets from other nodes to a node.
func cutReceive(_ context.Context, in *injection) error {
	all := pairs(in.c.Nodes(), in.nodes)
	return in.cut(all, len(all))
}

// cutPair cuts the link between two nodes in both directions.
func cutPair(_ context.Context, in *injection) error { return in.cut(pairs(in.nodes, in.nodes), 2) }

// cutOneWay drops all packets from the first node to the second.
func cutOneWay(_ context.Context, in *injection) error {
	return in.cut(pairs(in.nodes[:1], in.nodes[1:]), 1)
}

// cutClient cuts the links between a node and the clients. It then tries to connect once, so that packets are dropped
// even if the clients have switched to other nodes.
func cutClient(_ context.Context, in *injection) error {
	node := netns.Host(in.node)
	in.c.Net.Cut(netns.Clients, node)
	in.c.Net.Cut(node, netns.Clients)
	if conn, err := net.DialTimeout("tcp", in.c.Endpoint(in.node), connectTimeout); err == nil {
		return errors.Join(errors.New("a client reached the node that was cut off"), conn.Close())
	}
	return in.cut([]direction{{node, netns.Clients}, {netns.Clients, node}}, 1)
}

// connectTimeout is the timeout of cutClient's attempt to connect.
const connectTimeout = 300 * time.Millisecond

// swizzle cuts links between nodes one by one while the fault lasts. Then it restores them in another order. The name
// comes from FoundationDB's "swizzle-clogging" test.
func swizzle(ctx context.Context, in *injection) error {
	all := pairs(in.nodes, in.nodes)
	in.r.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	all = all[:min(len(all), swizzleLinks)]
	holding, stop := context.WithCancel(ctx)
	var cutting sync.WaitGroup
	cutting.Go(func() {
		for _, link := range all {
			in.c.Net.Cut(link.from, link.to)
			if observe.Sleep(holding, swizzleStep) != nil {
				return
			}
		}
	})
	in.hold()
	stop()
	cutting.Wait()
	for _, i := range in.r.Perm(len(all)) {
		in.c.Net.Set(all[i].from, all[i].to, netns.Link{})
		time.Sleep(swizzleStep)
	}
	dropped := in.c.Net.Total(nil).Cut
	in.setEffect(dropped > 0, "%d packets dropped, on %d links in turn", dropped, len(all))
	return nil
}

// badNetwork loses, duplicates, delays and reorders packets on all links.
func badNetwork(_ context.Context, in *injection) error {
	in.c.Net.SetAll(badLink(in.r))
	in.hold()
	n := in.c.Net.Total(nil)
	in.setEffect(n.Lost > 0 && n.Duplicated > 0 && n.Delayed > 0,
		"%d packets lost, %d duplicated, %d delayed", n.Lost, n.Duplicated, n.Delayed)
	return nil
}

// badLink returns a link with random loss, duplication, delay and jitter. Loss and duplication are at least a fifth of
// their maximums, so that both occur.
func badLink(r *rand.Rand) netns.Link {
	return netns.Link{
		Loss: badLoss * (0.2 + 0.8*r.Float64()), Duplicate: badDuplicate * (0.2 + 0.8*r.Float64()),
		Delay:  time.Duration(r.Int64N(int64(badDelay))),
		Jitter: time.Millisecond + time.Duration(r.Int64N(int64(badJitter))),
	}
}
