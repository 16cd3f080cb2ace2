package node

import (
	"context"
	"fmt"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/placement"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// mayBeCopy returns false if Restore cannot have made this cluster, in any release. Restore gives each node a further
// certificate, and the records of nodes are kept for good. A node that has replaced its certificate leaves the same trace.
func (n *Node) mayBeCopy(ctx context.Context) (bool, error) {
	if n.id.Member.CertificateNumber > 1 { // its record follows with the first heartbeat
		return true, nil
	}
	items, err := n.member.SystemKV().Scan(ctx, placement.NodesPrefix)
	for _, item := range items {
		record := new(internalpb.NodeRecord)
		if err := gproto.Unmarshal(item.Value, record); err != nil {
			return false, fmt.Errorf("read %s: %w", item.Key, err)
		}
		if record.Issue > 1 {
			return true, nil
		}
	}
	return false, err
}
