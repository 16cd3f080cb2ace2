package gateway

import (
	"errors"
	"testing"

	"github.com/vipkv/vipkv/proto/version"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

func TestEraseUserBeforeWaitsForItsGate(t *testing.T) {
	g := &Gateway{cfg: Config{ClusterVersion: version.Fixed(version.Corrections - 1)}}
	_, err := g.EraseUserBeforeOf(t.Context(), 7, &vipkvpb.EraseUserBeforeRequest{User: "ada", Before: 1 << 58})
	if _, closed := errors.AsType[*version.ClosedError](err); !closed {
		t.Errorf("got %v", err)
	}
}
