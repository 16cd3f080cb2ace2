package pipe

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// callAsMany makes a call with each of 200 credentials, and checks that it runs under its own.
func (n *node) callAsMany() {
	n.t.Helper()
	var all sync.WaitGroup
	for i := range 200 {
		all.Go(func() {
			who := fmt.Sprint("user", i)
			resp, err := vipkvpb.NewKVClient(n.conn).Get(as(n.t.Context(), who), &vipkvpb.GetRequest{})
			if err != nil || string(resp.Value) != who {
				n.t.Errorf("%s is taken for %q, %v", who, resp.GetValue(), err)
			}
		})
	}
	all.Wait()
	synctest.Wait()
}

func whoCalls(ctx context.Context, _ *vipkvpb.GetRequest) (*vipkvpb.GetResponse, error) {
	who := metadata.ValueFromIncomingContext(ctx, credentialHeader)
	return &vipkvpb.GetResponse{Value: []byte(strings.Join(who, ","))}, nil
}

func TestManyCredentialsShareAPipe(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := start(t, itself)
		n.kv.get = whoCalls
		n.callAsMany()
		unary := n.kv.unary.Load()
		// A credential that a pipe cannot carry fails alone.
		for _, bad := range []string{"\xff", strings.Repeat("\n", authorizationBytesMax+1)} {
			if _, err := vipkvpb.NewKVClient(n.conn).Get(as(t.Context(), bad), &vipkvpb.GetRequest{}); err == nil {
				t.Errorf("a bad credential of %d bytes is accepted", len(bad))
			}
			n.callAsMany()
		}
		if more := n.kv.unary.Load() - unary; more != 0 {
			t.Errorf("%d calls did not use a pipe", more)
		}
	})
}

// withoutShare is a server that has only the first kind of pipe.
type withoutShare struct {
	vipkvpb.PipeServer
	err error
}

func (s withoutShare) Share(vipkvpb.Pipe_ShareServer) error { return s.err }

func TestServerThatRefusesSharedPipes(t *testing.T) {
	for _, code := range []codes.Code{codes.Unimplemented, codes.PermissionDenied} {
		synctest.Test(t, func(t *testing.T) {
			n := start(t, func(s *Server) vipkvpb.PipeServer { return withoutShare{s, status.Error(code, "no")} })
			n.kv.get = whoCalls
			for range 3 {
				n.callAsMany()
			}
		})
	}
}

func TestCredentialOfACallNeedsASharedPipe(t *testing.T) {
	n := start(t, itself)
	stream, err := vipkvpb.NewPipeClient(n.conn.ClientConn).Connect(as(t.Context(), "me"))
	if err != nil {
		t.Fatal(err)
	}
	call := &vipkvpb.Call{Id: 1, Method: vipkvpb.KV_Get_FullMethodName, Authorization: "you"}
	if err := stream.Send(&vipkvpb.Calls{Calls: []*vipkvpb.Call{call}}); err != nil {
		t.Fatal(err)
	}
	if _, err := stream.Recv(); status.Code(err) != codes.InvalidArgument || n.kv.pipe.Load() != 0 {
		t.Errorf("%v, after %d calls", err, n.kv.pipe.Load())
	}
}
