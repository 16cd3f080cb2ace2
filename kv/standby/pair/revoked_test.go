package pair

import (
	"fmt"
	"maps"
	"math"
	"testing"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/kv/tenant"
	"github.com/vipkv/vipkv/kv/tenant/tenanttest"
	"github.com/vipkv/vipkv/placement"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

func TestRevokedCertificatesStayRevoked(t *testing.T) {
	ctx, kv := t.Context(), tenanttest.New()
	for id, n := range map[uint64]*internalpb.NodeRecord{1: {Issue: 1}, 2: {Issue: 3}, 3: {Issue: 1, Removed: true}} {
		n.Node = &internalpb.NodeInfo{NodeId: id}
		if err := kv.Commit(ctx, nil, []tenant.Mutation{{Key: fmt.Sprint(placement.NodesPrefix, id), Value: must(gproto.Marshal(n))}}); err != nil {
			t.Fatal(err)
		}
	}
	peer := &internalpb.PeerRecord{Peer: &vipkvpb.Site{ClusterId: "east"}}
	noteAnswer(peer, &internalpb.PairStates{ClusterId: "east", Revoked: must(New(Config{KV: kv}).revoked(ctx))})
	noteAnswer(peer, &internalpb.PairStates{ClusterId: "east", Revoked: map[uint64]uint64{2: 1}})
	noteAnswer(peer, &internalpb.PairStates{ClusterId: "former", Revoked: map[uint64]uint64{1: 1}})
	if want := (map[uint64]uint64{2: 2, 3: math.MaxUint64}); !maps.Equal(peer.Revoked, want) {
		t.Errorf("got %v, want %v", peer.Revoked, want)
	}
}
