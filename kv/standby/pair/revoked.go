package pair

import (
	"context"
	"fmt"
	"math"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/placement"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// revoked returns the certificates of this cluster's nodes that the peer must refuse; see internalpb.PairStates.
func (s *Service) revoked(ctx context.Context) (map[uint64]uint64, error) {
	items, err := s.cfg.KV.Scan(ctx, placement.NodesPrefix)
	revoked := map[uint64]uint64{}
	for _, item := range items {
		n := new(internalpb.NodeRecord)
		if err := gproto.Unmarshal(item.Value, n); err != nil {
			return nil, fmt.Errorf("read %s: %w", item.Key, err)
		}
		if n.Removed {
			revoked[n.Node.GetNodeId()] = math.MaxUint64
		} else if n.Issue > 1 {
			revoked[n.Node.GetNodeId()] = n.Issue - 1
		}
	}
	return revoked, err
}

// noteAnswer adds to a PeerRecord what the peer has said about itself. No answer makes a certificate valid again.
func noteAnswer(peer *internalpb.PeerRecord, answer *internalpb.PairStates) {
	if peer.Peer.GetClusterId() != answer.ClusterId { // the cluster was paired anew meanwhile
		return
	}
	peer.PeerAdds = answer.Adds
	if peer.Revoked == nil {
		peer.Revoked = map[uint64]uint64{}
	}
	for node, number := range answer.Revoked {
		peer.Revoked[node] = max(peer.Revoked[node], number)
	}
}
