package kube

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/vipkv/vipkv/kv/operate/stopcheck"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// heartbeatPatience is how long one attempt of AwaitStop waits for the heartbeats of the other nodes.
const heartbeatPatience = 10 * time.Second

// AwaitStop returns when the node of a pod that is being deleted can stop without the loss of a quorum. Pods that are
// deleted together take turns, but an unready pod passes those that cannot stop, because they may be waiting for its
// repair. If the StatefulSet was scaled down past the pod, its node is decommissioned first.
//
// It returns at once if there is no quorum to keep: the release is uninstalled or scaled to zero, or no pod is ready. It
// also does so if the kubelet only restarts the container. It fails with ErrTimeout.
func (r *Release) AwaitStop(ctx context.Context, pod string, node uint64) error {
	return r.repeat(ctx, func() error {
		size, err := r.size(ctx)
		if hasStatus(err, http.StatusUnauthorized, http.StatusForbidden) {
			r.Logger.Warn("the pod has lost its service account, as in an uninstall", "error", err)
			return nil
		}
		if err != nil {
			return err
		}
		pods, err := r.list(ctx, "pods")
		if err != nil {
			return err
		}
		set, _ := splitPod(pod)
		self := slices.IndexFunc(pods, func(p object) bool { return p.Metadata.Name == pod })
		if size[set] == 0 || self < 0 || !pods[self].deleting() || !slices.ContainsFunc(pods, object.ready) {
			return nil
		}
		_, cluster, err := r.connect(ctx)
		if err != nil {
			return err
		}
		answer, err := stopcheck.Check(ctx, cluster, node, heartbeatPatience)
		switch {
		case errors.Is(err, stopcheck.ErrNoSuchNode):
			return nil
		case err != nil:
			return err
		case !size.has(pod):
			return decommission(ctx, cluster, node)
		}
		// The answer is no lock. It counts only if no pod was ahead of this one, before the check or after it.
		after, err := r.list(ctx, "pods")
		if err != nil {
			return err
		}
		queue := ahead(slices.Concat(after, pods), pods[self])
		if len(queue) > 0 && !pods[self].ready() {
			if queue, err = r.ableToStop(ctx, cluster, queue); err != nil {
				return err
			}
		}
		if len(queue) > 0 {
			return fmt.Errorf("pod %s stops first", queue[0].Metadata.Name)
		}
		if answer.Needed > 0 {
			return fmt.Errorf("%d ranges need node %d for their quorum", answer.Needed, node)
		}
		return nil
	})
}

// ahead returns the pods whose turn to stop comes before that of self, in order. A pod that has outlived its grace
// period, as on a dead machine, does not count.
func ahead(pods []object, self object) []object {
	turn := func(a, b object) int {
		return cmp.Or(a.Metadata.DeletionTimestamp.Compare(b.Metadata.DeletionTimestamp), cmp.Compare(a.Metadata.Name, b.Metadata.Name))
	}
	pods = slices.DeleteFunc(pods, func(p object) bool {
		return p.Metadata.Name == self.Metadata.Name || !p.Metadata.DeletionTimestamp.After(time.Now()) || turn(p, self) > 0
	})
	slices.SortStableFunc(pods, turn)
	return pods
}

// ableToStop returns the pods of a queue that may stop at any moment: the first and the unready ones, unless the cluster
// still needs their nodes. An unready pod may yet be a voter on which their check has counted, so it waits for them.
func (r *Release) ableToStop(ctx context.Context, cluster Cluster, queue []object) ([]object, error) {
	nodes, err := cluster.ListNodes(ctx)
	needed, first := map[string]bool{}, queue[0].Metadata.Name
	for _, n := range nodes { // a pod that has lost its volume also has a former node, which is not live
		if n.State == vipkvpb.NodeState_NODE_STATE_LIVE && (n.Needed > 0 || n.Decommissioning) {
			needed[r.podOf(n)] = true
		}
	}
	return slices.DeleteFunc(queue, func(p object) bool { return needed[p.Metadata.Name] || p.ready() && p.Metadata.Name != first }), err
}
