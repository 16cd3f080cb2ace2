package node

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/vipkv/vipkv/kv/node/peering"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/event"
	"github.com/vipkv/vipkv/proto/problem"
	"github.com/vipkv/vipkv/proto/wait"
)

// refusalLasts is the silence after which a refused process counts as stopped. It allows for one lost attempt.
const refusalLasts = 2*retryMax + 5*time.Second

// refusals remembers the process that the gate has last refused for each member, which would otherwise look like a fault
// of the network. Such a process keeps calling all members, so each of them can report it, and nothing is stored.
type refusals struct {
	added chan struct{} // capacity 1

	mu struct {
		sync.Mutex
		byNode map[proto.NodeID]refusal
	}
}

type refusal struct {
	problem.Refusal
	at        time.Time // of the latest attempt
	announced bool      // this node has recorded an event
}

func (r refusal) lasts() bool { return time.Since(r.at) < refusalLasts }

func newRefusals() *refusals {
	r := &refusals{added: make(chan struct{}, 1)}
	r.mu.byNode = map[proto.NodeID]refusal{}
	return r
}

func (r *refusals) add(node proto.NodeID, p peering.Process, reason string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	before := r.mu.byNode[node]
	r.mu.byNode[node] = refusal{Refusal: problem.Refusal{Node: uint64(node), Address: p.Info.GetPeerAddress(), Reason: reason},
		at: time.Now(), announced: before.announced && before.lasts()}
	wait.Signal(r.added)
}

// admitted forgets the refusal at the address of p, since the refused process has been let in or replaced.
func (r *refusals) admitted(p peering.Process) {
	r.mu.Lock()
	defer r.mu.Unlock()
	maps.DeleteFunc(r.mu.byNode, func(_ proto.NodeID, old refusal) bool { return old.Address == p.Info.GetPeerAddress() })
}

// current returns the refusals of processes that still run, ordered by node.
func (r *refusals) current() (list []problem.Refusal) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, node := range slices.Sorted(maps.Keys(r.mu.byNode)) {
		if found := r.mu.byNode[node]; found.lasts() {
			list = append(list, found.Refusal)
		}
	}
	return list
}

// announce emits an event for each current refusal that has had none.
func (r *refusals) announce(events event.Sink) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for node, found := range r.mu.byNode {
		if found.lasts() && !found.announced {
			events.Emit(event.Event{Kind: event.Node, Node: node, Severity: event.Error}, "%s", found.Refusal)
			found.announced = true
			r.mu.byNode[node] = found
		}
	}
}

// announceRefusals records events until ctx ends. All members refuse the same process, so only one of them does that.
func (n *Node) announceRefusals(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-n.gate.refusals.added:
			if n.member.LeadsSystemRange() {
				n.gate.refusals.announce(n.events.Record)
			}
		}
	}
}
