package gateway

import (
	"errors"
	"testing"

	"github.com/vipkv/vipkv/proto/version"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// An older leader would ignore the conditions.
func TestSetMembersIfNeedsItsGate(t *testing.T) {
	c := &Conversations{Gateway: New(Config{ClusterVersion: version.Fixed(version.Users - 1)})}
	_, err := c.SetMembersIf(t.Context(), &vipkvpb.SetMembersIfRequest{})
	if _, ok := errors.AsType[*version.ClosedError](err); !ok {
		t.Error(err)
	}
}

// An older leader would take the rows for damage.
func TestAnnotateNeedsItsGate(t *testing.T) {
	c := &Conversations{Gateway: New(Config{ClusterVersion: version.Fixed(version.Annotations - 1)})}
	_, err := c.Annotate(t.Context(), &vipkvpb.AnnotateRequest{})
	if _, ok := errors.AsType[*version.ClosedError](err); !ok {
		t.Error(err)
	}
}
