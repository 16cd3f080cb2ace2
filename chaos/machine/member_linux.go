package machine

import (
	"context"
	"fmt"
	"time"

	"github.com/vipkv/vipkv/chaos/observe"
)

// replaceTimeout is how long the cluster may take to rebuild all replicas of a lost node. This includes the time for
// which a node must be unreachable before it counts as lost (the setting lost-after).
const replaceTimeout = 5 * time.Minute

// wipe kills a node, erases its disk, and adds a new node at once. Then it waits until the lost replicas are rebuilt.
func wipe(ctx context.Context, in *injection) error {
	lost := in.node
	if err := in.c.Kill(lost); err != nil {
		return err
	}
	in.c.gone[lost] = true
	if err := in.disk.Reformat(); err != nil {
		return err
	}
	fresh, err := in.c.AddNode(ctx)
	if err != nil {
		return err
	}
	began := time.Now()
	in.hold()
	err = in.c.WaitReplaced(ctx, lost, replaceTimeout)
	in.setEffect(err == nil, "the replicas of wiped node %d were replaced %v after node %d joined",
		lost, time.Since(began).Round(time.Second), fresh)
	return err
}

// addNode adds a node while packets are lost, duplicated and delayed.
func addNode(ctx context.Context, in *injection) error {
	in.c.Net.SetAll(badLink(in.r))
	fresh, err := in.c.AddNode(ctx)
	if err != nil {
		return err
	}
	in.c.Net.SetAll(badLink(in.r)) // again, to include the links of the new node
	in.hold()
	const label = "wait for a replica on the new node"
	return in.c.WaitRanges(ctx, replaceTimeout, label, func(ranges observe.Ranges) string {
		if ranges.Replicas()[fresh] == 0 {
			return fmt.Sprintf("the new node has none of the %d ranges", len(ranges))
		}
		lost := in.c.Net.Total(nil).Lost
		in.setEffect(lost > 0, "node %d holds replicas; %d packets were lost meanwhile", fresh, lost)
		return ""
	})
}
