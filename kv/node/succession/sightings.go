package succession

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/vipkv/vipkv/encryption/authority"
	"github.com/vipkv/vipkv/kv/node/member"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/event"
	"github.com/vipkv/vipkv/proto/problem"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/proto/wait"
)

const (
	probeEvery   = 2 * time.Second
	probeTimeout = 3 * time.Second
	probesAtOnce = 32
	// searchFor is how long after a recovery the old addresses are called. Later, only nodes that have been seen are.
	searchFor = 30 * 24 * time.Hour
	// forgetAfter is how long a node stays in the status after its last handshake.
	forgetAfter = 30 * time.Second
)

// oldNode is a node of a superseded cluster.
type oldNode struct {
	cluster [16]byte
	id      proto.NodeID
}

// conduct is what is known of an old node's service.
type conduct string

const (
	told    conduct = "was told to stop serving"
	stopped conduct = "has stopped serving, and keeps its data"
	serving conduct = "may take writes that this cluster never gets"
)

// sighting is the newest handshake with an old node.
type sighting struct {
	address           string
	at                time.Time
	conduct, reported conduct
}

func (n oldNode) describe(s sighting) string {
	return fmt.Sprintf("node %d (%s) of the old cluster %x is back, and %s", n.id, s.address, n.cluster, s.conduct)
}

func (g *Guard) sight(m authority.Member, address string, c conduct) {
	g.mu.Lock()
	defer g.mu.Unlock()
	n := oldNode{m.Cluster, m.Node}
	s, known := g.oldNodes[n]
	if s.address, s.at = address, time.Now(); !known || c != told { // a probe knows more
		s.conduct = c
	}
	g.oldNodes[n] = s
}

// Run calls the addresses of old nodes, and reports what it finds, until ctx ends.
func (g *Guard) Run(ctx context.Context) error {
	for pause := time.Duration(0); (wait.Real{}).Sleep(ctx, pause) == nil; pause = probeEvery {
		var probes errgroup.Group
		probes.SetLimit(probesAtOnce)
		for _, address := range g.addresses() {
			probes.Go(func() error { g.probe(ctx, address); return nil })
		}
		_ = probes.Wait() // no function fails
		g.review(g.cfg.Leads())
	}
	return nil
}

// addresses returns where old nodes may be, without the addresses that members have taken.
func (g *Guard) addresses() (all []string) {
	for _, r := range g.cfg.Lineage.recoveries() {
		if g.cfg.Lineage.cfg.NowMs()-r.Step.MadeMs < searchFor.Milliseconds() {
			all = append(all, r.PeerAddresses...)
		}
	}
	for _, taken := range g.cfg.Peers.Others(0) {
		all = slices.DeleteFunc(all, func(address string) bool { return address == taken.Addr })
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, s := range g.oldNodes {
		all = append(all, s.address)
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// probe calls an address. The certificate is enough to report a node, whose keyfile may be too old for the proofs.
func (g *Guard) probe(ctx context.Context, address string) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	found, _ := g.cfg.Probe(ctx, member.Target{Addr: address}) // nodes of other clusters are always refused
	switch {
	case g.recoveryOf(found.Member.Cluster) == nil:
	case found.Kinship.GetSuperseded():
		g.sight(found.Member, address, stopped)
	default:
		g.sight(found.Member, address, serving)
	}
}

// review forgets the nodes that have fallen silent. On the leader, it emits an event for each change.
func (g *Guard) review(leads bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for n, s := range g.oldNodes {
		if leads && s.reported != s.conduct {
			e := event.Event{Kind: event.Cluster, Severity: event.Warning}
			if s.conduct == serving {
				e.Severity = event.Error
			}
			g.cfg.Events.Emit(e, "%s", n.describe(s))
			s.reported = s.conduct
			g.oldNodes[n] = s
		}
	}
	maps.DeleteFunc(g.oldNodes, func(_ oldNode, s sighting) bool { return time.Since(s.at) > forgetAfter })
	maps.DeleteFunc(g.rivals, func(_ string, at time.Time) bool { return time.Since(at) > forgetAfter })
}

// Problems describes the old nodes that have not stopped, for the cluster's status.
func (g *Guard) Problems() (problems []*vipkvpb.Problem) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for n, s := range g.oldNodes {
		if s.conduct == serving {
			problems = append(problems, problem.New(problem.OldCluster, 0, n.describe(s)))
		}
	}
	slices.SortFunc(problems, func(a, b *vipkvpb.Problem) int { return strings.Compare(a.Text, b.Text) })
	return problems
}

// Warnings describes the other old nodes, and the successors beside which this node serves.
func (g *Guard) Warnings() (warnings []string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for n, s := range g.oldNodes {
		if s.conduct != serving {
			warnings = append(warnings, n.describe(s)+": move its directories away, and let it join as a new node")
		}
	}
	for cluster := range g.rivals {
		warnings = append(warnings, fmt.Sprintf("cluster %s was recovered from copies of this cluster's nodes, and both serve: "+
			"stop one of them, and make drills with vipkv cluster recover apply --rehearsal", cluster))
	}
	slices.Sort(warnings)
	return warnings
}
