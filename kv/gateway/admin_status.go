package gateway

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/proto/wait"
)

// stateLive is the state of a node that answers, in StoreStatus and Node.
const stateLive = vipkvpb.NodeState_NODE_STATE_LIVE

// stateUnknown is the state of a node that has not reported to a new placement driver yet.
const stateUnknown = vipkvpb.NodeState_NODE_STATE_UNKNOWN

// statusWithin is how long Status waits for the placement driver. It is less than the second after which a client tries
// another endpoint.
const statusWithin = 600 * time.Millisecond

// Status implements vipkvpb.AdminServer. The driver notices a dead node after two seconds, so Status pings all nodes
// itself. When the driver does not answer, Status returns the results of these pings alone.
func (a *Admin) Status(
	ctx context.Context, _ *vipkvpb.StatusRequest,
) (*vipkvpb.StatusResponse, error) {
	out := &vipkvpb.StatusResponse{ClusterId: a.ID, Version: a.Version, AnsweringNode: a.Node}
	var view *internalpb.ClusterViewResponse
	var seen []*internalpb.StoreStatus
	var viewErr, tenantsErr error
	limited, cancel := context.WithTimeout(ctx, statusWithin)
	defer cancel()
	wait.All(wait.Or(nil),
		func() { seen = a.Cluster.Neighbours(limited) },
		func() { view, viewErr = a.Cluster.View(limited) },
		func() {
			var tenants []*internalpb.TenantRecord
			tenants, tenantsErr = a.Registry.List(limited)
			out.Tenants = uint32(len(tenants))
		})
	if err := ctx.Err(); err != nil {
		return nil, fmt.Errorf("status: %w", err)
	}
	if viewErr != nil {
		view = &internalpb.ClusterViewResponse{Stores: seen, Problems: []string{fmt.Sprintf(
			"the placement driver does not answer node %d: writes wait until it does", a.Node)}}
	} else if tenantsErr != nil {
		view.Problems = append(view.Problems, "the records of tenants cannot be read")
	}
	h := view.Health
	out.PlacementLeaderNode, out.Nodes = view.DriverNode, nodesOf(view)
	out.Ranges, out.UnderReplicated = h.GetRanges(), h.GetUnderReplicated()
	out.WithoutLeader, out.WithoutQuorum = h.GetWithoutLeader(), h.GetWithoutQuorum()
	out.Problems = append(view.Problems, silentNodes(a.Node, view, seen)...)
	return out, nil
}

// silentNodes names the nodes that do not answer others, unless the placement driver has reported them as down. seen
// contains the results of the pings that the node self has just made; the findings of other nodes are as old as their
// last reports.
func silentNodes(
	self uint64, view *internalpb.ClusterViewResponse, seen []*internalpb.StoreStatus,
) (problems []string) {
	askers := map[uint64][]string{} // by the node that does not answer them
	for _, s := range view.Stores {
		for _, id := range s.Unreached {
			if s.State == stateLive && s.Node.GetNodeId() != self {
				askers[id] = append(askers[id], fmt.Sprintf("node %d", s.Node.GetNodeId()))
			}
		}
	}
	for _, s := range seen {
		if id := s.Node.GetNodeId(); s.State != stateLive {
			askers[id] = append(askers[id], fmt.Sprintf("node %d", self))
		}
	}
	for _, s := range view.Stores {
		id := s.Node.GetNodeId()
		named := s.State != stateLive && s.State != stateUnknown && view.DriverNode != 0
		if by := askers[id]; len(by) > 0 && !named {
			slices.Sort(by)
			problems = append(problems, fmt.Sprintf("node %d (%s) does not answer %s", id,
				s.Node.GetPeerAddress(), strings.Join(by, ", ")))
		}
	}
	return problems
}
