package node

import (
	"context"
	"fmt"
	"slices"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/event"
	"github.com/vipkv/vipkv/proto/watchdog"
	"github.com/vipkv/vipkv/raftstore/replica"
)

// openWatchdog makes the watchdog, once all other components exist.
func (n *Node) openWatchdog() {
	checks := slices.Concat([]watchdog.Check{
		{Name: "the lock of the connections to other nodes", Lock: &n.conns.mu},
		{Name: "the lock of the admitted nodes", Lock: &n.gate.mu},
		{Name: "the lock of the client port", Lock: &n.clientPort.mu},
		{Name: "the lock of the peer port", Lock: &n.peerPort.mu},
		{Name: "the lock of the server certificate", Lock: &n.certificate.mu},
	}, n.member.Checks(), n.store.Checks(), n.transport.Checks(), n.keyring.Checks(), n.auth.Checks(), n.admission.Checks(),
		n.pacer.Checks(), n.quotas.limiter.Checks(), n.watches.Hub.Checks(), n.watches.Online.Checks(), n.audit.Checks(), n.events.Checks())
	leads := func() bool { // unlike LeadsSystemRange, also before the leader has applied an entry
		st, ok := n.store.Status(proto.SystemRange)
		return ok && st.Leads
	}
	n.watchdog = watchdog.New(watchdog.Config{Checks: checks, Leads: leads, Overloaded: n.member.Overloaded,
		Dispensable: n.dispensable, Report: n.reportStall, HandOver: n.leaveStalled, Holding: n.cfg.FaultPoint})
	n.metrics.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "vipkv_node_stalled",
		Help: "1 while a lock or a loop of this node stands still."}, func() float64 {
		if n.watchdog.Stall() != nil {
			return 1
		}
		return 0
	}))
}

// watch runs the watchdog, and ends the node if that says so.
func (n *Node) watch(ctx context.Context) error {
	if err := n.watchdog.Run(ctx); err != nil {
		n.fail(fmt.Errorf("the node ends, so that it can be started again: %w", err))
	}
	n.watchdog.Wait()
	return nil
}

// stall returns what stands still, or nil. It takes no lock.
func (n *Node) stall() *watchdog.Stall {
	if !n.serving.Load() {
		return nil
	}
	return n.watchdog.Stall()
}

// unfit makes the node count as stopping, so that it gets no leaders. A node that could not hand the system range over, such as a
// single one, gains nothing by that.
func (n *Node) unfit() bool {
	return n.serving.Load() && n.watchdog.Unfit() && !n.member.LeadsSystemRange()
}

// alive is the probe /healthz.
func (n *Node) alive() error {
	if s := n.stall(); s != nil {
		return s
	}
	return nil
}

func (n *Node) reportStall(s *watchdog.Stall) {
	step := "hands its ranges over, and ends if that lasts and the cluster can spare it"
	if s.LeaderOnly {
		step = "hands the system range over, if another node can lead it"
	}
	n.log.Error("the node has stalled", "cause", s.Error(), "step", step)
	event.Sink(n.events.Record).Emit(event.Event{Kind: event.Node, Node: n.id.Member.Node, Severity: event.Error}, "stalled: %v; it %s", s, step)
}

// leaveStalled transfers the system range first, because the writes of all ranges wait for its oracle.
func (n *Node) leaveStalled(ctx context.Context, s *watchdog.Stall) {
	ctx, cancel := context.WithTimeout(ctx, handOverTimeout)
	defer cancel()
	n.store.HandOverRange(ctx, proto.SystemRange)
	if !s.LeaderOnly {
		n.store.HandOver(ctx)
	}
}

// dispensable reports whether all of this store's ranges keep a quorum without it.
func (n *Node) dispensable() bool {
	enough := true
	n.store.Statuses(func(st *replica.Status) bool {
		enough = st.Descriptor == nil || replica.Voters(st.Descriptor) >= 3
		return enough
	})
	if !enough {
		return false
	}
	_, unreached := n.member.Reach()
	return len(unreached) == 0
}
