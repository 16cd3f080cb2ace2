package live

import (
	"context"
	"fmt"
	"net"
	"slices"
	"time"

	"github.com/vipkv/vipkv/chaos/observe"
	"github.com/vipkv/vipkv/kv/client"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// Cluster holds the addresses of a cluster and its admin credential.
type Cluster struct {
	Endpoints       []string // addresses of at least one node
	AdminCredential string
	Plaintext       bool // true if the nodes serve without TLS
}

// Node is one node of the cluster, as drivers and templates see it.
type Node struct {
	ID            uint64
	Store         uint64 // id of the node's store
	Host          string // host part of ClientAddress
	ClientAddress string
	PeerAddress   string
	HTTPAddress   string
	Locality      map[string]string // labels such as region and zone
	// Vars are the plan's variables for this node, for use in templates.
	Vars map[string]string

	live bool // true if the cluster reports the node as live
}

func (n Node) String() string { return fmt.Sprintf("node %d", n.ID) }

// admin is the part of the admin client that a run uses.
type admin interface {
	Status(ctx context.Context) (*vipkvpb.StatusResponse, error)
	observe.Lister
	TransferLeader(ctx context.Context, rangeID, store uint64) error
	SplitRange(ctx context.Context, key []byte) ([]byte, error)
	GetTenant(ctx context.Context, name string) (*vipkvpb.Tenant, error)
	CreateTenant(ctx context.Context, name string) (*vipkvpb.Tenant, string, error)
}

// view is the state of the cluster at one moment, as the cluster reports it. It may be as old as the nodes' last
// heartbeats.
type view struct {
	nodes  []Node
	ranges observe.Ranges
	status *vipkvpb.StatusResponse
}

// readView reads the cluster's status and all its ranges. vars holds the plan's template variables, by node id.
func readView(ctx context.Context, a admin, vars map[uint64]map[string]string) (*view, error) {
	s, err := a.Status(ctx)
	if err != nil {
		return nil, fmt.Errorf("read the cluster's status: %w", err)
	}
	v := &view{status: s}
	for _, n := range s.Nodes {
		host, _, _ := net.SplitHostPort(n.ClientAddress) // empty if the node has reported no address
		v.nodes = append(v.nodes, Node{ID: n.Id, Store: n.StoreId, Host: host, Locality: n.Locality,
			ClientAddress: n.ClientAddress, PeerAddress: n.PeerAddress, HTTPAddress: n.HttpAddress,
			Vars: vars[n.Id], live: n.State == vipkvpb.NodeState_NODE_STATE_LIVE})
	}
	slices.SortFunc(v.nodes, func(a, b Node) int { return int(a.ID) - int(b.ID) })
	if v.ranges, err = observe.List(ctx, a); err != nil {
		return nil, err
	}
	return v, nil
}

// find returns the nodes that match.
func (v *view) find(match func(Node) bool) []Node {
	return slices.DeleteFunc(slices.Clone(v.nodes), func(n Node) bool { return !match(n) })
}

// unhealthyReason returns the first reason why the cluster is not healthy, or "".
func (v *view) unhealthyReason() string {
	for _, n := range v.nodes {
		if !n.live {
			return fmt.Sprintf("%v is not live", n)
		}
	}
	reason := observe.UnhealthyReason(v.status, len(v.nodes))
	if reason == "" && v.status.PlacementLeaderNode == 0 {
		return "no node runs the placement driver"
	}
	return reason
}

// waitHealthy waits until the cluster reports that it is healthy and every node accepts connections.
func waitHealthy(ctx context.Context, a admin, limit time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	return observe.WaitFor(ctx, limit, "the cluster is not healthy", func() (string, error) {
		return healthProblem(ctx, a), nil
	})
}

// healthProblem returns the reason why the cluster is not healthy now, or "".
func healthProblem(ctx context.Context, a admin) string {
	v, err := readView(ctx, a, nil)
	if err != nil {
		return err.Error()
	}
	if reason := v.unhealthyReason(); reason != "" {
		return reason
	}
	for _, n := range v.nodes {
		if !observe.Listens(ctx, n.ClientAddress) {
			return fmt.Sprintf("%v does not listen at %s", n, n.ClientAddress)
		}
	}
	return ""
}

// dial opens a client with the given credential.
func (c Cluster) dial(ctx context.Context, credential string, timeout time.Duration) (
	*client.Client, error,
) {
	return client.Open(ctx, client.Options{Endpoints: c.Endpoints, Credential: credential,
		Plaintext: c.Plaintext, Timeout: timeout})
}

// answers reports whether node n answers a status request that is sent directly to it.
func (c Cluster) answers(ctx context.Context, n Node) bool {
	c.Endpoints = []string{n.ClientAddress}
	cl, err := c.dial(ctx, c.AdminCredential, answerTimeout)
	if err != nil {
		return false
	}
	defer cl.Close()
	_, err = cl.Admin().Status(ctx)
	return err == nil
}
