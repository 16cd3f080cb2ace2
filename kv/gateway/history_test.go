package gateway

import (
	"errors"
	"testing"

	"github.com/vipkv/vipkv/proto/version"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// An older leader would drop the labels and the options.
func TestLabelsNeedTheirGate(t *testing.T) {
	c := &Conversations{Gateway: New(Config{ClusterVersion: version.Fixed(version.Threads - 1)})}
	_, send := c.SendWithOptions(t.Context(), &vipkvpb.SendRequest{Options: &vipkvpb.SendOptions{KeepCursor: true}})
	_, load := c.ImportWithLabels(t.Context(), &vipkvpb.ImportRequest{Append: &vipkvpb.AppendRequest{Records: []*vipkvpb.Record{{Quiet: true}}}})
	_, read := c.Gateway.filteredHistory(t.Context(), &vipkvpb.HistoryRequest{Replies: true})
	for i, err := range []error{send, load, read} {
		if _, ok := errors.AsType[*version.ClosedError](err); !ok {
			t.Errorf("call %d: %v", i, err)
		}
	}
}
