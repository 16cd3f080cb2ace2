package member

import (
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/proto/rpcerr"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// A command arrives on another node as it was sent, with all that its plan and its caller have set.
func TestCommandsBetweenNodes(t *testing.T) {
	want := mvcc.Request{Message: &vipkvpb.TruncateRequest{Stream: []byte("s"), BeforeSeq: 3},
		Tenant: 7, Range: 8, Epoch: 9, Continued: true, NoWait: true, KeptMs: 10}
	sent, err := mvcc.Parse(want)
	if err != nil {
		t.Fatal(err)
	}
	req, err := encodeCommand(sent)
	if err != nil {
		t.Fatal(err)
	}
	cmd, err := decodeCommand(req)
	if err != nil {
		t.Fatal(err)
	}
	got := cmd.Request
	if !gproto.Equal(got.Message, want.Message) {
		t.Errorf("%v arrived as %v", want.Message, got.Message)
	}
	if got.Message = want.Message; got != want {
		t.Errorf("%+v arrived as %+v", want, got)
	}
}

// A node with another version, or a faulty one, may send anything.
func TestUnreadableCommands(t *testing.T) {
	for name, c := range map[string]struct {
		sent string
		body []byte
		code codes.Code
	}{
		"no type":    {"", nil, codes.Unimplemented},
		"unknown":    {"vipkv.v1.NewRequest", nil, codes.Unimplemented},
		"malformed":  {"vipkv.v1.PutRequest", []byte{1}, codes.Unimplemented},
		"a response": {"vipkv.v1.PutResponse", nil, codes.InvalidArgument},
	} {
		_, err := (&rangesServer{}).Execute(t.Context(), &internalpb.ExecuteRequest{Type: c.sent, Message: c.body})
		if status.Code(err) != c.code || !strings.Contains(err.Error(), c.sent[strings.LastIndex(c.sent, ".")+1:]) {
			t.Errorf("%s: %v", name, err)
		}
		_, err = decodeResponse(&internalpb.ExecuteResponse{Type: c.sent, Message: c.body})
		if name != "a response" && rpcerr.RetryOf(err) != rpcerr.Unknown {
			t.Errorf("%s as a response: %v", name, err)
		}
	}
}
