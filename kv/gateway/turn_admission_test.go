package gateway

import (
	"context"
	"net"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/test/bufconn"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/vipkv/vipkv/kv/gateway/admission"
	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn/turn"
)

// behindATurn runs f against a store with admission, on which a dead client has just got turnRequest.
func behindATurn(t *testing.T, f func(ctx context.Context, t *testing.T, conn *grpc.ClientConn)) {
	synctest.Test(t, func(t *testing.T) {
		control := testControl(t, func(c *admission.Config) {
			c.RequestsMax, c.DeadlineMax, c.ReceivedBytesMax, c.UnsentBytesMax = 4096, time.Minute, 16<<20, 16<<20
		})
		l, server := bufconn.Listen(1<<20), grpc.NewServer(ServerOptions(control)...)
		admitting := NewRegistrar(control, server)
		newOneStore(t).Register(admitting)
		go func() { _ = server.Serve(control.Listen(l)) }() // a failure shows in the calls
		defer server.Stop()
		defer admitting.Drain()
		conn, err := grpc.NewClient("passthrough:///node", grpc.WithTransportCredentials(insecure.NewCredentials()),
			grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return l.DialContext(ctx) }))
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = conn.Close() }() // cancels the calls that still wait
		ctx := metadata.AppendToOutgoingContext(t.Context(), "authorization", "Bearer tenant1")
		if resp, err := vipkvpb.NewKVClient(conn).Lock(ctx, turnRequest()); !resp.GetHeld() {
			t.Fatalf("no turn: %v", err)
		}
		time.Sleep(200 * time.Millisecond) // writes no longer wait on the store
		f(ctx, t, conn)
	})
}

func TestWriteOnAPipeWaitsForATurnInItsClient(t *testing.T) {
	behindATurn(t, func(_ context.Context, t *testing.T, conn *grpc.ClientConn) {
		p, began := (&served{t: t}).pipe(conn, "tenant1"), time.Now()
		err := p.call(vipkvpb.KV_Put_FullMethodName, &vipkvpb.PutRequest{Key: []byte("a")}, new(vipkvpb.PutResponse))
		if !rpcerr.IsLocked(rpcerr.Decode(err)) || time.Since(began) > 100*time.Millisecond {
			t.Errorf("after %s: %v", time.Since(began), err)
		}
	})
}

func TestCallsBehindATurnLeaveRoomForOtherKeys(t *testing.T) {
	key, rival := []byte("a"), turnRequest()
	rival.Owner.Id[0]++
	rival.Turn.Writes = slices.Repeat([][]byte{append([]byte("c"), make([]byte, 1023)...)}, 1024)
	for name, c := range map[string]struct {
		calls   int
		method  string
		request any
	}{
		"large writes": {2, vipkvpb.KV_Put_FullMethodName, &vipkvpb.PutRequest{Key: key, Value: make([]byte, 1<<20)}},
		"many writes":  {64, vipkvpb.KV_Put_FullMethodName, &vipkvpb.PutRequest{Key: key, Value: make([]byte, 120<<10)}},
		"deletions":    {16, vipkvpb.KV_DeleteRange_FullMethodName, &vipkvpb.DeleteRangeRequest{Start: key, End: []byte("b"), At: 1}},
		"large turns":  {2, vipkvpb.KV_Lock_FullMethodName, rival},
	} {
		t.Run(name, func(t *testing.T) {
			behindATurn(t, func(ctx context.Context, t *testing.T, conn *grpc.ClientConn) {
				for range c.calls {
					go func() { _ = conn.Invoke(ctx, c.method, c.request, new(emptypb.Empty)) }() // may wait or fail
					synctest.Wait()
				}
				kv, began := vipkvpb.NewKVClient(conn), time.Now()
				_, putErr := kv.Put(ctx, &vipkvpb.PutRequest{Key: []byte("z"), Value: make([]byte, 1<<20)})
				_, getErr := kv.BatchGet(ctx, &vipkvpb.BatchGetRequest{Keys: [][]byte{key}})
				if putErr != nil || getErr != nil || time.Since(began) > 100*time.Millisecond {
					t.Errorf("after %s: %v, %v", time.Since(began), putErr, getErr)
				}
				if _, err := kv.Put(ctx, &vipkvpb.PutRequest{Key: key}); err != nil || time.Since(began) < turn.Lease-time.Second {
					t.Errorf("a small write of a locked key, after %s: %v", time.Since(began), err)
				}
			})
		})
	}
}
