package machine

import (
	"context"
	"fmt"
	"time"

	"github.com/vipkv/vipkv/chaos/observe"
)

// replaceTimeout is how long the cluster may take to rebuild all replicas of a lost node. It includes the tunable
// lost-after, the silence after which a node counts as lost.
const replaceTimeout = 5 * time.Minute

// wipe removes a node for good and adds another at once.
func wipe(ctx context.Context, in *injection) error {
	lost := in.node
	if err := in.c.Kill(lost); err != nil {
		return err
	}
	in.c.gone[lost] = true
	if err := in.c.boxes[lost].disk.Reformat(); err != nil {
		return err
	}
	fresh, err := in.c.AddNode(ctx)
	if err != nil {
		return err
	}
	began := time.Now()
	in.hold()
	err = in.c.WaitReplaced(ctx, lost, replaceTimeout)
	in.setEffect(err == nil, "no replica is on node %d, whose disk is empty, %v after node %d joined",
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
	in.c.Net.SetAll(badLink(in.r)) // also the links of the new node
	in.hold()
	return in.c.WaitRanges(ctx, replaceTimeout, "a new replica", func(ranges observe.Ranges) string {
		if ranges.Replicas()[fresh] == 0 {
			return fmt.Sprintf("none of %d ranges", len(ranges))
		}
		lost := in.c.Net.Total(nil).Lost
		in.setEffect(lost > 0, "node %d holds replicas; %d packets were lost meanwhile", fresh, lost)
		return ""
	})
}
