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
)

// heartbeatPatience is how long one attempt of AwaitStop waits for the heartbeats of the other nodes.
const heartbeatPatience = 10 * time.Second

// AwaitStop returns when the node of a pod that is being deleted can stop without the loss of a quorum. Pods that are
// deleted together take turns. If the StatefulSet was scaled down past the pod, its node is decommissioned first.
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
		if other := ahead(slices.Concat(pods, after), pods[self]); other != "" {
			return fmt.Errorf("pod %s stops first", other)
		}
		if answer.Needed > 0 {
			return fmt.Errorf("%d ranges need node %d for their quorum", answer.Needed, node)
		}
		return nil
	})
}

// ahead returns a pod whose turn to stop comes before that of self, or "". A pod that has outlived its grace period, as on
// a dead machine, does not count.
func ahead(pods []object, self object) string {
	for _, p := range pods {
		end := p.Metadata.DeletionTimestamp
		if p.Metadata.Name != self.Metadata.Name && end.After(time.Now()) &&
			cmp.Or(end.Compare(self.Metadata.DeletionTimestamp), cmp.Compare(p.Metadata.Name, self.Metadata.Name)) < 0 {
			return p.Metadata.Name
		}
	}
	return ""
}
