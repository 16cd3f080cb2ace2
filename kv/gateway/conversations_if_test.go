package gateway

import (
	"errors"
	"testing"

	"github.com/vipkv/vipkv/proto/rpcerr"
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

// An older leader would commit the keys, and drop the message. So would the Commit of an older gateway.
func TestSendInACommitNeedsItsGateAndItsCall(t *testing.T) {
	req := &vipkvpb.CommitRequest{Sends: []*vipkvpb.SendRequest{{Stream: []byte("s"), User: "ada"}}}
	_, err := New(Config{ClusterVersion: version.Fixed(version.Threads - 1)}).CommitWithConversations(t.Context(), req)
	if _, ok := errors.AsType[*version.ClosedError](err); !ok {
		t.Error(err)
	}
	_, err = New(Config{ClusterVersion: version.Fixed(version.Threads)}).Commit(t.Context(), req)
	if _, ok := errors.AsType[*rpcerr.InvalidArgumentError](err); !ok {
		t.Error(err)
	}
}
