package custody

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/problem"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// ListFaults implements internalpb.KeyholderServer.
func (k *Keeper) ListFaults(context.Context, *internalpb.Empty) (*internalpb.KeyServiceFaults, error) {
	return &internalpb.KeyServiceFaults{Reasons: k.cfg.Services.Faults()}, nil
}

// ServiceProblems returns a problem for each external key service that some live member cannot use. It leaves out the
// members that do not answer before ctx ends, because the status has other problems for them.
func (k *Keeper) ServiceProblems(ctx context.Context, members []*internalpb.StoreStatus) (problems []*vipkvpb.Problem) {
	faults := make([]map[string]string, len(members))
	var g errgroup.Group
	g.SetLimit(asksMax)
	for i, m := range members {
		if m.State == vipkvpb.NodeState_NODE_STATE_LIVE {
			g.Go(func() error { faults[i] = k.faultsOf(ctx, m); return nil })
		}
	}
	_ = g.Wait() // no function fails
	nodes, firstReason := map[string][]uint64{}, map[string]string{}
	for i, m := range members {
		for service, reason := range faults[i] {
			if nodes[service] = append(nodes[service], m.Store.GetNodeId()); len(nodes[service]) == 1 {
				firstReason[service] = reason
			}
		}
	}
	for _, service := range slices.Sorted(maps.Keys(nodes)) {
		ids := nodes[service]
		who := fmt.Sprintf("node %d cannot use the Vault %q", ids[0], service)
		if len(ids) > 1 {
			who = fmt.Sprintf("the nodes %v cannot use the Vault %q; on node %d", ids, service, ids[0])
		}
		problems = append(problems, problem.New(problem.KeyService, 0, who+": "+firstReason[service]))
	}
	return problems
}

// faultsOf returns a member's answer to ListFaults, or nil.
func (k *Keeper) faultsOf(ctx context.Context, m *internalpb.StoreStatus) map[string]string {
	if m.Store.GetNodeId() == uint64(k.cfg.Self) {
		return k.cfg.Services.Faults()
	}
	conn, err := k.cfg.Dial(proto.StoreID(m.Store.GetStoreId()))
	if err != nil {
		return nil
	}
	answer, _ := internalpb.NewKeyholderClient(conn).ListFaults(ctx, &internalpb.Empty{})
	return answer.GetReasons()
}
