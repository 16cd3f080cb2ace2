package succession

import (
	"context"
	"encoding/hex"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/vipkv/vipkv/kv/node/identity"
	"github.com/vipkv/vipkv/kv/node/member"
	"github.com/vipkv/vipkv/kv/node/peering"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/event"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// survivorTimeout bounds the calls to the survivors. It is below probeTimeout, because the successor waits meanwhile.
const survivorTimeout = time.Second

// GuardConfig configures a Guard. All fields are required.
type GuardConfig struct {
	Lineage  *Lineage
	Node     proto.NodeID
	Identity identity.Dir
	Peers    *member.Peers
	// Probe performs a handshake with the purpose PROBE.
	Probe func(context.Context, member.Target) (peering.Peer, error)
	// Stop ends the node's service. Its argument is a *identity.SupersededError, unless the mark could not be written.
	Stop func(error)
	// Leads reports whether this node leads the system range. Only Run calls it.
	Leads func() bool

	Events     event.Sink
	Logger     *slog.Logger
	Registerer prometheus.Registerer
}

// Guard stops its node when it meets the successor of its cluster, and looks for the nodes of the clusters that its own
// has superseded. It implements peering.Kin.
type Guard struct {
	cfg     GuardConfig
	marking sync.Mutex // held while the mark is written

	mu       sync.Mutex
	oldNodes map[oldNode]sighting
	rivals   map[string]time.Time // the successors that have not stopped this node (I2), with their last calls
}

// NewGuard returns a Guard, which calls nobody until Run.
func NewGuard(cfg GuardConfig) *Guard {
	g := &Guard{cfg: cfg, oldNodes: map[oldNode]sighting{}, rivals: map[string]time.Time{}}
	cfg.Registerer.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "vipkv_old_nodes_serving",
		Help: "Nodes of the cluster from before a recovery that answer this node, and have not stopped serving."},
		func() float64 { return float64(len(g.Problems())) }))
	return g
}

// recoveryOf returns the step by which this cluster supersedes another, or nil.
func (g *Guard) recoveryOf(cluster [16]byte) *internalpb.AncestorRecord {
	for _, r := range g.cfg.Lineage.recoveries() {
		if r.Step.ClusterId == hex.EncodeToString(cluster[:]) {
			return r
		}
	}
	return nil
}

func (g *Guard) superseded() bool {
	_, marked := errors.AsType[*identity.SupersededError](g.cfg.Identity.CheckNotSuperseded())
	return marked
}

// Kinship implements peering.Kin.
func (g *Guard) Kinship(cluster [16]byte) *internalpb.Kinship {
	r := g.recoveryOf(cluster)
	return &internalpb.Kinship{Supersedes: r != nil, Survivors: r.GetSurvivors(), Superseded: g.superseded()}
}

// Meet implements peering.Kin.
func (g *Guard) Meet(ctx context.Context, m peering.Meeting) {
	other := hex.EncodeToString(m.Member.Cluster[:])
	switch {
	case g.recoveryOf(m.Member.Cluster) != nil:
		if m.Caller != nil { // the answer tells it to stop, and the next probe shows whether it has
			g.sight(m.Member, m.Caller.PeerAddress, told)
		}
	case !m.Kinship.GetSupersedes() || g.superseded():
	case !m.InMembersPlace && g.allRanOn(ctx, m.Kinship.Survivors):
		g.noteRival(other)
	default:
		g.stop(other)
	}
}

// allRanOn reports whether each survivor has run in this cluster after the recovery has read its directory (I2).
func (g *Guard) allRanOn(ctx context.Context, survivors []*internalpb.Survivor) bool {
	// A caller's deadline must not make a survivor that runs look lost.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), survivorTimeout)
	defer cancel()
	var silent atomic.Bool
	var probes sync.WaitGroup
	for _, s := range survivors {
		id := proto.NodeID(s.NodeId)
		if id == g.cfg.Node || g.cfg.Peers.State(id).GetGeneration() > s.Generation {
			continue
		}
		probes.Go(func() {
			if info := g.cfg.Peers.Info(id); info == nil {
				silent.Store(true)
			} else if _, err := g.cfg.Probe(ctx, member.Target{Addr: info.PeerAddress, Node: id}); err != nil {
				silent.Store(true)
			}
		})
	}
	probes.Wait()
	return !silent.Load()
}

func (g *Guard) stop(successor string) {
	g.marking.Lock()
	defer g.marking.Unlock()
	if g.superseded() {
		return
	}
	err := g.cfg.Identity.MarkSuperseded(successor)
	if err == nil {
		err = g.cfg.Identity.CheckNotSuperseded()
	}
	if err != nil { // otherwise the operator has removed the mark
		g.cfg.Stop(err)
	}
}

func (g *Guard) noteRival(cluster string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if _, known := g.rivals[cluster]; !known {
		g.cfg.Logger.Warn("another cluster was recovered from copies of this one, and both serve", "cluster", cluster)
	}
	g.rivals[cluster] = time.Now()
}
