package bubble_test

import (
	"strings"
	"testing"

	"github.com/vipkv/vipkv/chaos/bubble"
	"github.com/vipkv/vipkv/kv/node"
	"github.com/vipkv/vipkv/proto/version"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// An older node cannot parse the head of a conversation with states.
func TestALoadOfPrivateStatesNeedsTheGate(t *testing.T) {
	withLoadWorld(t, 1, func(t *testing.T, w *loadWorld) {
		origin := &vipkvpb.TenantOrigin{Kind: "import", Input: "test"}
		made := sure(w.admin.BeginRestore(t.Context(), &vipkvpb.BeginRestoreRequest{Name: "copy", Origin: origin}))(t)
		ada := &vipkvpb.Member{User: "ada", FirstSeq: 1, State: &vipkvpb.MemberState{Muted: true}}
		req := &vipkvpb.LoadRequest{TenantId: made.Id, Streams: []*vipkvpb.LoadedStream{{Name: []byte("room"),
			Head: &vipkvpb.HeadResponse{FloorSeq: 1, LastSeq: 1}, Records: []*vipkvpb.Record{{Seq: 1}}, Members: []*vipkvpb.Member{ada}}}}
		if _, err := w.admin.Load(t.Context(), req); err == nil || !strings.Contains(err.Error(), "vipkv upgrade finish") {
			t.Errorf("a load with a state: %v", err)
		}
		ada.State = nil
		sure(w.admin.Load(t.Context(), req))(t)
	}, func(o *bubble.Options) {
		o.Amend = func(_ int, cfg *node.Config) { cfg.OlderBinary = version.Threads - 1 }
	})
}
