package kube

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// surplusClaims returns the names of the volume claims that no pod of the wanted size uses.
func surplusClaims(claims []object, wanted Size) (names []string) {
	for _, claim := range claims {
		pod, ok := strings.CutPrefix(claim.Metadata.Name, claimPrefix)
		if set, _ := splitPod(pod); ok && set != "" && !wanted.has(pod) && !claim.deleting() {
			names = append(names, claim.Metadata.Name)
		}
	}
	return names
}

// members returns the release's nodes whose pods exist at the wanted size, and its other nodes. Nodes are known by the
// addresses that they advertise. If a ready pod has no such node, members refuses to let volume claims go (I3).
func (r *Release) members(
	ctx context.Context, cluster Cluster, wanted Size, pods, claims []object,
) (staying, surplus []*vipkvpb.Node, err error) {
	nodes, err := cluster.ListNodes(ctx)
	if err != nil {
		return nil, nil, err
	}
	known := map[string]bool{}
	for _, n := range nodes {
		pod := r.podOf(n)
		switch known[pod] = true; {
		case pod == "":
		case wanted.has(pod):
			staying = append(staying, n)
		default:
			surplus = append(surplus, n)
		}
	}
	unknown := slices.IndexFunc(pods, func(p object) bool { return p.ready() && !known[p.Metadata.Name] })
	if unknown >= 0 && len(surplusClaims(claims, wanted)) > 0 {
		return nil, nil, fmt.Errorf("%w: no node advertises the name of pod %s as its peer address, so it is not known "+
			"which nodes to decommission", ErrRefused, pods[unknown].Metadata.Name)
	}
	return staying, surplus, nil
}

// vacate succeeds if the nodes beyond the wanted size hold no replicas, and otherwise decommissions them. It cancels the
// decommissions of the other nodes, which an abandoned scale-down has left.
func (r *Release) vacate(ctx context.Context, wanted Size, pods, claims []object) error {
	_, cluster, err := r.connect(ctx)
	if errors.Is(err, errNoCredential) {
		return nil
	}
	if err != nil {
		return err
	}
	if !slices.ContainsFunc(pods, object.ready) { // the change may be what repairs the cluster
		if extra := surplusClaims(claims, wanted); len(extra) > 0 {
			return fmt.Errorf("%w: the volume claim %s may hold replicas, and no pod is ready to take them: "+
				"keep its pod until the cluster runs, or delete the claim if it is of no use", ErrRefused, extra[0])
		}
		return nil
	}
	staying, surplus, err := r.members(ctx, cluster, wanted, pods, claims)
	if err != nil {
		return err
	}
	for _, n := range staying {
		if n.Decommissioning && n.State == vipkvpb.NodeState_NODE_STATE_LIVE {
			if err := cluster.CancelDecommission(ctx, n.Id); err != nil {
				return err
			}
			r.Logger.Info("cancelled the decommission of a node that stays", "node", n.Id)
		}
	}
	var reason error
	for _, n := range surplus { // all begin at once, so that no replica moves twice
		err := decommission(ctx, cluster, n.Id)
		if status.Code(err) == codes.FailedPrecondition {
			for _, other := range surplus {
				if err := cluster.CancelDecommission(ctx, other.Id); err != nil {
					return err
				}
			}
			return fmt.Errorf("%w: pod %s cannot go: %s", ErrRefused, r.podOf(n), status.Convert(err).Message())
		}
		reason = cmp.Or(reason, err)
	}
	return reason
}

// decommission succeeds if a node is decommissioned and empty. Otherwise it begins that if necessary, and says what is left.
func decommission(ctx context.Context, cluster Cluster, node uint64) error {
	d, err := cluster.Decommission(ctx, node)
	if err == nil && !d.Active {
		d, err = cluster.DecommissionNode(ctx, node)
	}
	if err != nil || d.Done {
		return err
	}
	return errors.New(strings.TrimSuffix(
		fmt.Sprintf("node %d is being decommissioned, and has %d replicas left; %s", node, d.Replicas, d.Missing), "; "))
}

// Finish completes a scale-down to the wanted size. When the other pods are gone, it deletes their volume claims and
// removes their nodes, so that a later scale-up starts with empty volumes. It fails with ErrRefused or ErrTimeout.
func (r *Release) Finish(ctx context.Context, wanted Size) error {
	return r.repeat(ctx, func() error {
		pods, err := r.list(ctx, "pods")
		if err != nil {
			return err
		}
		if i := slices.IndexFunc(pods, func(p object) bool { return !wanted.has(p.Metadata.Name) }); i >= 0 {
			return fmt.Errorf("pod %s has not stopped yet", pods[i].Metadata.Name)
		}
		claims, err := r.claims(ctx, wanted)
		if err != nil {
			return err
		}
		extra := surplusClaims(claims, wanted)
		_, cluster, err := r.connect(ctx)
		if errors.Is(err, errNoCredential) || len(extra) == 0 && !slices.ContainsFunc(pods, object.ready) {
			return nil
		}
		if err != nil {
			return err
		}
		_, surplus, err := r.members(ctx, cluster, wanted, pods, claims)
		if err != nil {
			return err
		}
		for _, claim := range extra {
			if !slices.ContainsFunc(surplus, func(n *vipkvpb.Node) bool { return claimPrefix+r.podOf(n) == claim }) {
				r.Logger.Warn("kept a volume claim that belongs to no node of the cluster", "name", claim)
			}
		}
		return r.discard(ctx, cluster, surplus)
	})
}

// discard removes the nodes and deletes their volume claims, if all the nodes are empty (I3). The claims go first: a pod
// with a new volume replaces a node that is still listed, but a removed node's volume can never start again.
func (r *Release) discard(ctx context.Context, cluster Cluster, nodes []*vipkvpb.Node) error {
	for _, n := range nodes {
		if err := decommission(ctx, cluster, n.Id); err != nil {
			return err
		}
	}
	for _, n := range nodes {
		claim := claimPrefix + r.podOf(n)
		switch err := r.API.call(ctx, http.MethodDelete, "persistentvolumeclaims/"+claim, nil, nil); {
		case err == nil:
			r.Logger.Info("deleted a volume claim", "name", claim)
		case !hasStatus(err, http.StatusNotFound):
			return err
		}
	}
	for _, n := range nodes {
		if _, err := cluster.RemoveNode(ctx, n.Id); err != nil {
			return err
		}
		r.Logger.Info("removed a node", "node", n.Id)
	}
	return nil
}
