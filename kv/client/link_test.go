package client_test

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/test/bufconn"

	"github.com/vipkv/vipkv/kv/client"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// gettingNode answers Get with a function.
type gettingNode struct {
	vipkvpb.UnimplementedKVServer
	get func(context.Context) ([]byte, error)
}

func (n gettingNode) Get(ctx context.Context, _ *vipkvpb.GetRequest) (*vipkvpb.GetResponse, error) {
	value, err := n.get(ctx)
	return &vipkvpb.GetResponse{Found: true, Value: value}, err
}

// slowConn receives 2 Mbit/s, and nothing more after stallAt bytes, unless that is 0.
type slowConn struct {
	net.Conn
	received, stallAt int
	open              *atomic.Int32
	closed            atomic.Bool
}

func (c *slowConn) Read(b []byte) (int, error) {
	for {
		n, err := c.Conn.Read(b)
		if c.received += n; err != nil || c.stallAt == 0 || c.received < c.stallAt {
			<-time.After(time.Duration(n) * 4 * time.Microsecond)
			return n, err
		}
	}
}

func (c *slowConn) Close() error {
	if !c.closed.Swap(true) {
		c.open.Add(-1)
	}
	return c.Conn.Close()
}

// The first connection to the only endpoint leads to the node of the case, and all later ones to a healthy node.
func TestOneAddressForSeveralNodes(t *testing.T) {
	large := func(context.Context) ([]byte, error) { return make([]byte, 1<<20), nil }
	for name, c := range map[string]struct {
		first       func(context.Context) ([]byte, error)
		stallAt     int
		connections int32
	}{
		"silent":          {func(ctx context.Context) ([]byte, error) { <-ctx.Done(); return nil, ctx.Err() }, 0, 2},
		"unavailable":     {func(context.Context) ([]byte, error) { return nil, status.Error(codes.Unavailable, "cut off") }, 0, 2},
		"answer stops":    {large, 500_000, 2},
		"answer arriving": {large, 0, 1},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var nodes []*bufconn.Listener
				for _, node := range []gettingNode{{get: c.first}, {get: large}} {
					listener, server := bufconn.Listen(64<<10), grpc.NewServer()
					vipkvpb.RegisterKVServer(server, node)
					go server.Serve(listener)
					defer server.Stop()
					nodes = append(nodes, listener)
				}
				var made, open atomic.Int32
				cl, err := client.Open(t.Context(), client.Options{Endpoints: []string{"localhost:1"}, Plaintext: true,
					Dial: func(ctx context.Context, _ string) (net.Conn, error) {
						i := min(made.Add(1)-1, 1)
						open.Add(1)
						conn, err := nodes[i].DialContext(ctx)
						return &slowConn{Conn: conn, stallAt: []int{c.stallAt, 0}[i], open: &open}, err
					}})
				if err != nil {
					t.Fatal(err)
				}
				defer cl.Close()
				if item, err := cl.Get(t.Context(), []byte("k")); err != nil || len(item.Value) != 1<<20 {
					t.Fatalf("got %d bytes: %v", len(item.Value), err)
				}
				if made.Load() != c.connections || open.Load() != 1 {
					t.Errorf("%d connections, of which %d are open; want %d and 1", made.Load(), open.Load(), c.connections)
				}
			})
		})
	}
}
