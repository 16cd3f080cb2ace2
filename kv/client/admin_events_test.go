package client_test

import (
	"context"
	"net"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/client/clienttest"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// oldEventLog answers like a node of release 0.3.0, which knows no severities and tenants.
type oldEventLog struct {
	vipkvpb.UnimplementedAdminServer
}

func (oldEventLog) ListEvents(context.Context, *vipkvpb.ListEventsRequest) (*vipkvpb.ListEventsResponse, error) {
	return &vipkvpb.ListEventsResponse{Events: []*vipkvpb.ClusterEvent{{Seq: 1, Kind: "split"}}}, nil
}

func TestFiltersOfEventsThatANodeIgnoresAreAnError(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := grpc.NewServer()
	vipkvpb.RegisterAdminServer(server, oldEventLog{})
	go func() { _ = server.Serve(listener) }() // until Stop
	defer server.Stop()
	cl, err := client.Open(t.Context(), client.Options{Endpoints: []string{listener.Addr().String()}, Plaintext: true,
		Credential: clienttest.StartPlaintext(t, 1).AdminCredential()})
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	for req, want := range map[*vipkvpb.ListEventsRequest]codes.Code{
		{}: codes.OK, {Severity: "error"}: codes.Unimplemented, {Tenant: "acme"}: codes.Unimplemented,
	} {
		if _, _, err := cl.Admin().LatestEvents(t.Context(), req, 0); status.Code(err) != want {
			t.Errorf("%v: %v, want %v", req, err, want)
		}
	}
}
