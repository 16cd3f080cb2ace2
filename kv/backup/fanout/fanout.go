// Package fanout spreads the calls of restores over the nodes of a cluster. A client would send them all to one
// node, which would then decrypt and encrypt everything.
package fanout

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/vipkv/vipkv/kv/client"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

const (
	listAgeMax  = 5 * time.Second
	listTimeout = 2 * time.Second
	// poolLabel reserves a node for the tenants that require its value.
	poolLabel = "pool"
)

// Nodes is a recent list of a cluster's nodes. It is safe for concurrent use.
type Nodes struct {
	admin *client.Admin

	mu     sync.Mutex // not held across calls
	live   []*vipkvpb.Node
	listed time.Time
}

// New returns the nodes of a cluster. It makes no call.
func New(admin *client.Admin) *Nodes { return &Nodes{admin: admin} }

// Live returns the nodes that take work. The caller must not change them. Any node serves any call, so the list only affects the
// speed. While the cluster does not answer, Live therefore returns the last list, or none.
func (n *Nodes) Live(ctx context.Context) []*vipkvpb.Node {
	n.mu.Lock()
	live, stale := n.live, time.Since(n.listed) > listAgeMax
	if stale {
		n.listed = time.Now()
	}
	n.mu.Unlock()
	if !stale {
		return live
	}
	ctx, cancel := context.WithTimeout(ctx, listTimeout)
	defer cancel()
	all, err := n.admin.ListNodes(ctx)
	if err != nil {
		return live
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.live = slices.DeleteFunc(all, func(node *vipkvpb.Node) bool {
		return node.State != vipkvpb.NodeState_NODE_STATE_LIVE || node.Drained || node.Stopping
	})
	return n.live
}

// Pick returns an address for client.PreferNode, or "" if no node suits. Consecutive turns get different nodes. The node will see a
// tenant's rows in clear, so it has the labels that the tenant requires.
func (n *Nodes) Pick(ctx context.Context, turn uint32, require map[string]string) string {
	suited := slices.DeleteFunc(slices.Clone(n.Live(ctx)), func(node *vipkvpb.Node) bool { return !Admits(node, require) })
	if len(suited) == 0 {
		return ""
	}
	return suited[turn%uint32(len(suited))].ClientAddress
}

// AddressOf returns the address of a store's node, or "" if that takes no work.
func (n *Nodes) AddressOf(ctx context.Context, store uint64) string {
	for _, node := range n.Live(ctx) {
		if node.StoreId == store {
			return node.ClientAddress
		}
	}
	return ""
}

// Admits reports whether a node may have the rows of a tenant that requires the given labels.
func Admits(node *vipkvpb.Node, require map[string]string) bool {
	for label, value := range require {
		if node.Locality[label] != value {
			return false
		}
	}
	return node.Locality[poolLabel] == require[poolLabel]
}
