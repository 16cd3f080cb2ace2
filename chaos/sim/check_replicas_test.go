package sim

import (
	"errors"
	"testing"

	"github.com/vipkv/vipkv/proto/storage"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/raftstore/replica"
)

// A split writes its right-hand side to the engine before the replica starts. If the range had left the store by then,
// the cluster seemed at rest, and the checker of leftovers found the data.
func TestNotAtRestBeforeAReplicaHasStarted(t *testing.T) {
	o := focused(t, 1, "fast")
	o.Stores = 1
	c := newCluster(&o, nil)
	defer c.close()
	c.bootstrap()
	c.awaitConvergence()
	var b storage.Batch
	right := &internalpb.Descriptor{RangeId: 99, Replicas: []*internalpb.Replica{{ReplicaId: 1}}}
	err := errors.Join(c.k.failure, replica.Bootstrap(&b, right, 0, 0), c.stores[0].engine.Commit(&b, false))
	if ok := c.replicaChecker.whyNotConverged() == ""; ok || err != nil {
		t.Errorf("at rest: %v, error: %v", ok, err)
	}
}
