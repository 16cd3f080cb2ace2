package pipe

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/metadata"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// Between nodes, a call needs no credential to travel on the pipe, and its response may be larger than a client's. A
// call with a header stays unary, because the pipe would drop the header.
func TestPeerCalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := start(t, itself)
		n.conn = NewPeer(n.conn.ClientConn, 2*responseBytesMax, vipkvpb.KV_Get_FullMethodName)
		n.kv.get = func(_ context.Context, r *vipkvpb.GetRequest) (*vipkvpb.GetResponse, error) {
			return &vipkvpb.GetResponse{Value: make([]byte, r.At)}, nil
		}
		get := func(ctx context.Context, size uint64, piped int32) {
			t.Helper()
			_, err := vipkvpb.NewKVClient(n.conn).Get(ctx, &vipkvpb.GetRequest{At: size})
			if got := n.kv.pipe.Swap(0); err != nil || got != piped {
				t.Errorf("%d calls on the pipe, want %d; error %v", got, piped, err)
			}
			synctest.Wait()
		}
		get(t.Context(), 1, 0) // opens the pipe
		get(t.Context(), responseBytesMax+1, 1)
		get(metadata.AppendToOutgoingContext(t.Context(), "relayed-for", "2"), 1, 0)
	})
}

// slowLink serves pipes on which each message of answers takes a millisecond.
type slowLink struct{ *Server }

func (s slowLink) Connect(stream vipkvpb.Pipe_ConnectServer) error {
	return s.Server.Connect(slowStream{stream})
}

type slowStream struct{ vipkvpb.Pipe_ConnectServer }

func (s slowStream) Send(a *vipkvpb.Answers) error {
	select {
	case <-time.After(time.Millisecond):
	case <-s.Context().Done(): // virtual time stops when the test ends
	}
	return s.Pipe_ConnectServer.Send(a)
}

// All tenants share the pipe between two nodes. While one tenant's large answers were sent, no other call began.
func TestLargeAnswersDoNotStallAPeer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := start(t, func(s *Server) vipkvpb.PipeServer {
			s = NewPeerServer(s.handle)
			t.Cleanup(s.Drain)
			return slowLink{s}
		})
		n.kv.get = func(_ context.Context, r *vipkvpb.GetRequest) (*vipkvpb.GetResponse, error) {
			return &vipkvpb.GetResponse{Value: make([]byte, len(r.Key)*400<<10)}, nil
		}
		n.open()
		var large sync.WaitGroup
		defer large.Wait()
		for range backlogMax + 6 {
			large.Go(func() { _, _ = n.get(t.Context(), []byte("L")) })
		}
		synctest.Wait()
		for range 2 { // the server may already be waiting to read the first one
			began := time.Now()
			_, err := n.get(t.Context(), nil)
			if took := time.Since(began); err != nil || took > 100*time.Millisecond {
				t.Errorf("a small call took %s, more than one part of each large answer: %v", took, err)
			}
		}
	})
}
