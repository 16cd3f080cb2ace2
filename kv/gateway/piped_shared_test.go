package gateway

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/kv/gateway/admission"
	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// sharedStream gives each call the credential in as, and records whether the server has asked to close the pipe.
type sharedStream struct {
	vipkvpb.Pipe_ShareClient
	as      string
	closing bool
}

func (s *sharedStream) Send(calls *vipkvpb.Calls) error {
	for _, c := range calls.Calls {
		c.Authorization = s.as
	}
	return s.Pipe_ShareClient.Send(calls)
}

func (s *sharedStream) Recv() (*vipkvpb.Answers, error) {
	in, err := s.Pipe_ShareClient.Recv()
	s.closing = s.closing || in.GetClosing()
	return in, err
}

// sharedPipe opens a shared pipe. putAs makes a call on it with the given authorization.
func (s *served) sharedPipe(conn *grpc.ClientConn, opener string) (stream *sharedStream, putAs func(string) error) {
	s.t.Helper()
	ctx := metadata.AppendToOutgoingContext(s.t.Context(), "authorization", "Bearer "+opener)
	opened, err := vipkvpb.NewPipeClient(conn).Share(ctx)
	if err != nil {
		s.t.Fatal(err)
	}
	stream = &sharedStream{Pipe_ShareClient: opened}
	p := &rawPipe{served: s, Pipe_ConnectClient: stream}
	return stream, func(authorization string) error {
		stream.as = authorization
		return p.call(vipkvpb.KV_Put_FullMethodName, &vipkvpb.PutRequest{Key: []byte("k")}, new(vipkvpb.PutResponse))
	}
}

// The credential that opens a shared pipe gives its calls no rights, and its revocation fails no call of another tenant.
func TestCallsOnASharedPipeHaveTheirOwnCredentials(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		revoked := new(sync.Map)
		s, conn := serveInBubble(t, func(c *admission.Config) { c.Authenticator = roles{t, revoked} })
		stream, putAs := s.sharedPipe(conn, "tenant1")
		expect := func(authorization string, want codes.Code) {
			t.Helper()
			if err := putAs(authorization); status.Code(err) != want {
				t.Errorf("as %q: %v, want %s", authorization, err, want)
			}
		}
		expect("", codes.Unauthenticated)
		expect("Bearer nobody", codes.Unauthenticated)
		expect("Bearer admin", codes.PermissionDenied)
		expect("Bearer tenant2", codes.OK)
		revoked.Store("tenant1", true)
		expect("Bearer tenant1", codes.Unauthenticated)
		expect("Bearer tenant2", codes.OK)
		synctest.Wait()
		expect("Bearer tenant2", codes.OK)
		if !stream.closing {
			t.Error("the client was not asked to close the pipe")
		}
		<-time.After(10 * time.Second)
		expect("Bearer tenant2", codes.Unauthenticated) // the pipe has ended
		if ofRequests, _ := s.control.Held(); ofRequests != 0 {
			t.Errorf("%d bytes are still charged", ofRequests)
		}
	})
}

// A tenant that has used up its share of the node is throttled alone, even if it has opened the pipe.
func TestThrottledTenantDoesNotStallASharedPipe(t *testing.T) {
	s := serve(t)
	_, putAs := s.sharedPipe(s.dial(), "tenant1")
	if err := putAs("Bearer tenant1"); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	s.useShare(ctx, "tenant1")
	var throttled *rpcerr.ThrottledError
	if err := putAs("Bearer tenant1"); !errors.As(rpcerr.Decode(err), &throttled) {
		t.Errorf("the tenant without room: %v", err)
	}
	if err := putAs("Bearer tenant2"); err != nil {
		t.Errorf("another tenant: %v", err)
	}
}
