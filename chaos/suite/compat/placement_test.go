package compat_test

import (
	"os"
	"slices"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/chaos/observe"
	"github.com/vipkv/vipkv/chaos/proc"
	"github.com/vipkv/vipkv/kv/client"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// samplePool is the label "pool" of all nodes. The first node has it too, so the cluster records that it reserves nothing.
const samplePool = "first"

func samplePolicy() *vipkvpb.PlacementPolicy {
	labels := map[string]string{"pool": samplePool}
	return &vipkvpb.PlacementPolicy{Replicas: 3, Require: labels, Leaders: labels}
}

// place gives a tenant the samplePolicy.
func place(t *testing.T, admin *client.Admin, tenant string) {
	_, err := admin.PlaceTenant(t.Context(), tenant, samplePolicy())
	must(t, err)
	checkPolicy(t, admin, tenant)
}

func checkPolicy(t *testing.T, admin *client.Admin, tenant string) {
	must(t, observe.WaitFor(t.Context(), patience, "wait for the tenant's placement", func() (string, error) {
		p, err := admin.TenantPlacement(t.Context(), tenant)
		if err != nil || !proto.Equal(p.Policy, samplePolicy()) || !p.SharedPool || p.RangesPlaced != p.Ranges {
			return "it is " + p.String(), err
		}
		return "", nil
	}))
}

// addDeadNode adds a node, decommissions it, stops it, and declares it dead. Only its record stays in the sample.
func addDeadNode(t *testing.T, c *proc.Cluster, admin *client.Admin) (id uint64) {
	ctx := t.Context()
	n, err := c.AddNode(ctx)
	must(t, err)
	must(t, c.WaitHealthy(ctx, n))
	id = uint64(n)
	must(t, observe.WaitFor(ctx, patience, "decommission", func() (string, error) {
		progress, err := admin.DecommissionNode(ctx, id)
		if !progress.GetDone() {
			return "not done: " + progress.String(), err
		}
		return "", nil
	}))
	must(t, c.Stop(n))
	must(t, observe.WaitFor(ctx, patience, "declare the node dead", func() (string, error) {
		err := admin.MarkNodeDead(ctx, id)
		if status.Code(err) == codes.FailedPrecondition {
			return err.Error(), nil
		}
		return "", err
	}))
	for _, path := range []string{c.DataDir(n), string(c.Identity(n)), c.Log(n)} {
		must(t, os.RemoveAll(path))
	}
	return id
}

// removeDeadNode checks the record that addDeadNode has left, and removes the node. A node that is only silent would not
// be lost within patience, which is shorter than the sample's lost-after.
func removeDeadNode(t *testing.T, admin *client.Admin, id uint64) {
	must(t, observe.WaitFor(t.Context(), patience, "look for the dead node", func() (string, error) {
		nodes, err := admin.ListNodes(t.Context())
		if err != nil {
			return err.Error(), nil
		}
		if !slices.ContainsFunc(nodes, func(n *vipkvpb.Node) bool {
			return n.Id == id && n.Decommissioning && n.State == vipkvpb.NodeState_NODE_STATE_LOST
		}) {
			return "it is not both decommissioned and lost", nil
		}
		return "", nil
	}))
	_, err := admin.RemoveNode(t.Context(), id)
	must(t, err)
}
