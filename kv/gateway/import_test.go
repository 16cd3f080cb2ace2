package gateway

import (
	"errors"
	"testing"

	"github.com/vipkv/vipkv/proto/version"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

func TestImportNeedsItsGate(t *testing.T) {
	c := &Conversations{Gateway: New(Config{ClusterVersion: version.Fixed(version.Push - 1)})}
	_, err := c.Import(t.Context(), &vipkvpb.ImportRequest{})
	if _, ok := errors.AsType[*version.ClosedError](err); !ok {
		t.Error(err)
	}
}
