package dial

import (
	"context"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/health"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/test/bufconn"

	"github.com/vipkv/vipkv/proto/pipe"
)

func TestWaitingCallsHoldUpNoOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const callsMax, waiting = 2, 7
		listener, server := bufconn.Listen(1<<16), grpc.NewServer(grpc.MaxConcurrentStreams(callsMax))
		healthpb.RegisterHealthServer(server, health.NewServer())
		go func() { _ = server.Serve(listener) }() // ends with Stop
		defer server.Stop()
		open := func() (*grpc.ClientConn, error) {
			return grpc.NewClient("passthrough:///server", grpc.WithTransportCredentials(insecure.NewCredentials()),
				grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return listener.DialContext(ctx) }))
		}
		main, err := open()
		if err != nil {
			t.Fatal(err)
		}
		conn := NewConn(pipe.New(main), callsMax, open)
		lanes := func() int {
			synctest.Wait()
			conn.mu.Lock()
			defer conn.mu.Unlock()
			return len(conn.mu.lanes)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		client, request := healthpb.NewHealthClient(conn), &healthpb.HealthCheckRequest{}
		for range waiting {
			stream, err := client.Watch(ctx, request, Waits())
			if err == nil {
				_, err = stream.Recv()
			}
			if err != nil {
				t.Fatal(err)
			}
		}
		for _, opts := range [][]grpc.CallOption{nil, {Waits()}, {Waits()}} {
			if _, err := client.Check(ctx, request, opts...); err != nil {
				t.Fatal(err)
			}
		}
		if n := lanes(); n != 4 {
			t.Errorf("%d lanes for %d streams", n, waiting)
		}
		cancel()
		<-time.After(laneIdleMax + time.Second)
		if n := lanes(); n != 0 {
			t.Errorf("%d lanes stay open without a call", n)
		}
		if err := conn.Close(); err != nil {
			t.Error(err)
		}
		if _, err := client.Check(t.Context(), request, Waits()); err == nil || lanes() != 0 {
			t.Error("a call after Close has opened a lane")
		}
	})
}

func TestLanesEndWithAMainConnectionThatTimesOutAndBreaks(t *testing.T) {
	for _, c := range []struct{ timesOut, breaks bool }{{true, true}, {true, false}, {false, true}} {
		synctest.Test(t, func(t *testing.T) {
			listener, server := bufconn.Listen(1<<16), grpc.NewServer(grpc.UnaryInterceptor(
				func(ctx context.Context, _ any, _ *grpc.UnaryServerInfo, _ grpc.UnaryHandler) (any, error) {
					<-ctx.Done()
					return nil, status.Error(codes.DeadlineExceeded, "too late")
				}))
			healthpb.RegisterHealthServer(server, health.NewServer())
			go func() { _ = server.Serve(listener) }() // ends with Stop
			defer server.Stop()
			sockets := make(chan net.Conn, 2)
			open := func() (*grpc.ClientConn, error) {
				return grpc.NewClient("passthrough:///server", grpc.WithTransportCredentials(insecure.NewCredentials()),
					grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) {
						socket, err := listener.DialContext(ctx)
						sockets <- socket
						return socket, err
					}))
			}
			main, err := open()
			if err != nil {
				t.Fatal(err)
			}
			conn := NewConn(pipe.New(main), 2, open)
			defer conn.Close()
			conn.Connect()
			mainSocket, client, request := <-sockets, healthpb.NewHealthClient(conn), &healthpb.HealthCheckRequest{}
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			defer time.AfterFunc(time.Minute, cancel).Stop()
			stream, err := client.Watch(ctx, request, Waits())
			if err == nil {
				_, err = stream.Recv()
			}
			if err != nil {
				t.Fatal(err)
			}
			if c.timesOut {
				short, cancel := context.WithTimeout(ctx, time.Second)
				defer cancel()
				if _, err := client.Check(short, request); status.Code(err) != codes.DeadlineExceeded {
					t.Fatal(err)
				}
			}
			if <-time.After(2 * time.Second); c.breaks {
				mainSocket.Close()
			}
			want := codes.Canceled
			if c.timesOut && c.breaks {
				want = codes.Unavailable
			}
			if _, err := stream.Recv(); status.Code(err) != want {
				t.Errorf("%+v: the stream ends with %v", c, err)
			}
		})
	}
}
