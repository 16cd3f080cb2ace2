package pipe

import (
	"context"
	"testing"
	"testing/synctest"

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
