package pipe

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/test/bufconn"

	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// kv answers each Get by get, and counts the calls.
type kv struct {
	vipkvpb.UnimplementedKVServer
	get         func(context.Context, *vipkvpb.GetRequest) (*vipkvpb.GetResponse, error)
	unary, pipe atomic.Int32
}

// echo returns the key as the value.
func echo(_ context.Context, r *vipkvpb.GetRequest) (*vipkvpb.GetResponse, error) {
	return &vipkvpb.GetResponse{Value: r.Key}, nil
}

func (s *kv) Get(ctx context.Context, r *vipkvpb.GetRequest) (*vipkvpb.GetResponse, error) {
	if method, _ := grpc.Method(ctx); strings.HasPrefix(method, "/vipkv.v1.Pipe/") {
		s.pipe.Add(1)
	} else {
		s.unary.Add(1)
	}
	return s.get(ctx, r)
}

// node is a server that can be stopped and started, and a connection to it.
type node struct {
	t     *testing.T
	kv    *kv
	pipes *Server // of the server that runs
	grpc  *grpc.Server
	at    atomic.Pointer[bufconn.Listener]
	conn  *Conn
}

// start starts a server with pipes, or with other in their place; nil: without any.
func start(t *testing.T, other func(*Server) vipkvpb.PipeServer) *node {
	t.Helper()
	n := &node{t: t, kv: &kv{get: echo}}
	n.serve(other)
	cc, err := grpc.NewClient("passthrough:///node", grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(responseBytesMax)), grpc.WithDisableRetry(),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) {
			return n.at.Load().DialContext(ctx)
		}))
	if err != nil {
		t.Fatal(err)
	}
	n.conn = New(cc)
	t.Cleanup(func() {
		if err := n.conn.Close(); err != nil {
			t.Error(err)
		}
		n.stop()
	})
	return n
}

func itself(s *Server) vipkvpb.PipeServer { return s }

func (n *node) serve(other func(*Server) vipkvpb.PipeServer) {
	methods := new(Methods)
	n.grpc = grpc.NewServer()
	vipkvpb.RegisterKVServer(methods, n.kv)
	vipkvpb.RegisterKVServer(n.grpc, n.kv)
	n.pipes = NewServer(methods.Handler(nil))
	if other != nil {
		vipkvpb.RegisterPipeServer(n.grpc, other(n.pipes))
	}
	l := bufconn.Listen(1 << 20)
	n.at.Store(l)
	go n.grpc.Serve(l) // ends with stop
}

func (n *node) stop() {
	n.pipes.Drain()
	n.grpc.Stop()
}

// as returns the context of a call with a credential.
func as(ctx context.Context, credential string) context.Context {
	return metadata.AppendToOutgoingContext(ctx, credentialHeader, credential)
}

func (n *node) get(ctx context.Context, key []byte, opts ...grpc.CallOption) ([]byte, error) {
	resp, err := vipkvpb.NewKVClient(n.conn).Get(as(ctx, "me"), &vipkvpb.GetRequest{Key: key}, opts...)
	return resp.GetValue(), err
}

// open makes calls until one has gone through a pipe.
func (n *node) open() {
	n.t.Helper()
	for before := n.kv.pipe.Load(); n.kv.pipe.Load() == before; {
		if _, err := n.get(n.t.Context(), nil); err != nil {
			n.t.Fatal(err)
		}
	}
}

// Each of many concurrent calls must get the answer to its own request, whether requests and answers are small or
// large.
func TestCalls(t *testing.T) {
	n := start(t, itself)
	n.open()
	unary := n.kv.unary.Load()
	var all sync.WaitGroup
	for i := range 500 {
		all.Go(func() {
			size := i
			if i%50 == 0 {
				size = requestBytesMax - 100
			}
			key := bytes.Repeat(fmt.Appendf(nil, "%03d", i), size/3+1)
			for range 5 {
				if value, err := n.get(t.Context(), key); err != nil || !bytes.Equal(value, key) {
					t.Errorf("call %d got %d bytes, %v", i, len(value), err)
				}
			}
		})
	}
	all.Wait()
	if n.kv.unary.Load() != unary {
		t.Error("calls did not go through the pipe")
	}
}

// A large answer comes in parts, and calls that a pipe does not carry go as unary ones.
func TestSizesAndOptions(t *testing.T) {
	n := start(t, itself)
	large := bytes.Repeat([]byte("0123456789"), 300_000)
	n.kv.get = func(_ context.Context, r *vipkvpb.GetRequest) (*vipkvpb.GetResponse, error) {
		return &vipkvpb.GetResponse{Value: large, Version: uint64(len(r.Key))}, nil
	}
	n.open()
	unary := n.kv.unary.Load()
	var to peer.Peer
	value, err := n.get(t.Context(), nil, grpc.Peer(&to))
	if err != nil || !bytes.Equal(value, large) || to.Addr == nil {
		t.Errorf("%d bytes from %v, %v", len(value), to.Addr, err)
	}
	if n.kv.unary.Load() != unary {
		t.Error("a small request did not go through the pipe")
	}
	if _, err := n.get(t.Context(), make([]byte, requestBytesMax)); err != nil {
		t.Error(err)
	}
	if _, err := n.get(t.Context(), nil, grpc.MaxCallRecvMsgSize(16<<20)); err != nil {
		t.Error(err)
	}
	more := metadata.AppendToOutgoingContext(t.Context(), "other", "header")
	if _, err := n.get(more, nil); err != nil {
		t.Error(err)
	}
	if got := n.kv.unary.Load() - unary; got != 3 {
		t.Errorf("%d calls were unary, want 3", got)
	}
}

// Errors keep their code, text and details.
func TestErrors(t *testing.T) {
	n := start(t, itself)
	n.open()
	n.kv.get = func(_ context.Context, r *vipkvpb.GetRequest) (*vipkvpb.GetResponse, error) {
		if len(r.Key) == 0 {
			return nil, status.Error(codes.DataLoss, "not \xff UTF-8")
		}
		return nil, rpcerr.Encode(rpcerr.Throttled("busy", time.Second))
	}
	_, err := n.get(t.Context(), []byte("k"))
	var throttled *rpcerr.ThrottledError
	if !errors.As(rpcerr.Decode(err), &throttled) || throttled.RetryAfterMs != 1000 {
		t.Errorf("got %v", err)
	}
	if _, err := n.get(t.Context(), nil); status.Code(err) != codes.DataLoss {
		t.Errorf("got %v", err)
	}
	_, err = vipkvpb.NewKVClient(n.conn).Put(as(t.Context(), "me"), &vipkvpb.PutRequest{})
	if status.Code(err) != codes.Unimplemented {
		t.Errorf("got %v", err)
	}
}

// The server knows the caller's deadline, and learns that a caller has given up.
func TestDeadlinesAndCancellation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := start(t, itself)
		n.open()
		ended := make(chan error, 1)
		n.kv.get = func(ctx context.Context, _ *vipkvpb.GetRequest) (*vipkvpb.GetResponse, error) {
			<-ctx.Done()
			ended <- ctx.Err()
			return nil, ctx.Err()
		}
		began := time.Now()
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()
		if _, err := n.get(ctx, nil); status.Code(err) != codes.DeadlineExceeded {
			t.Errorf("after the deadline: %v", err)
		}
		if err := <-ended; !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("the handler got %v", err)
		}
		if took := time.Since(began); took < 3*time.Second || took > 3*time.Second+2*time.Millisecond {
			t.Errorf("3 s took %s", took)
		}
		ctx, cancel = context.WithCancel(t.Context())
		time.AfterFunc(time.Second, cancel)
		if _, err := n.get(ctx, nil); status.Code(err) != codes.Canceled {
			t.Errorf("after the cancellation: %v", err)
		}
		if err := <-ended; !errors.Is(err, context.Canceled) {
			t.Errorf("the handler got %v", err)
		}
		synctest.Wait()
		l := n.conn.mu.pipes["me"]
		if len(l.mu.calls) != 0 {
			t.Errorf("%d calls are still in progress", len(l.mu.calls))
		}
	})
}

// More calls than a pipe may have in progress are made all the same.
func TestMoreCallsThanAPipeHolds(t *testing.T) {
	n := start(t, itself)
	n.open()
	free := make(chan struct{})
	var begun atomic.Int32
	n.kv.get = func(context.Context, *vipkvpb.GetRequest) (*vipkvpb.GetResponse, error) {
		if begun.Add(1) == callsMax+50 {
			close(free)
		}
		<-free
		return &vipkvpb.GetResponse{}, nil
	}
	var all sync.WaitGroup
	for range callsMax + 50 {
		all.Go(func() {
			if _, err := n.get(t.Context(), nil); err != nil {
				t.Error(err)
			}
		})
	}
	all.Wait()
}

// A server without pipes gets unary calls, and one attempt to open a pipe in a second.
func TestServerWithoutPipes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := start(t, nil)
		for range 100 {
			if _, err := n.get(t.Context(), nil); err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
		}
		if first := n.conn.mu.pipes["me"]; first.mu.state != ended || first.needsReplacement() {
			t.Errorf("the pipe is in state %d", first.mu.state)
		} else if time.Sleep(reopenAfter); !first.needsReplacement() {
			t.Error("no pipe will be opened when the server has been replaced")
		}
		if n.kv.unary.Load() != 100 {
			t.Errorf("%d unary calls", n.kv.unary.Load())
		}
	})
}

// A server that has no room for more pipes is not asked each second.
func TestServerWithTooManyPipes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newClientPipe()
		l.end(status.Error(codes.ResourceExhausted, "too many pipes"))
		if time.Sleep(reopenAfterFull - 1); l.needsReplacement() {
			t.Error("the client asks again too early")
		}
		if time.Sleep(time.Nanosecond); !l.needsReplacement() {
			t.Error("the client does not ask again")
		}
	})
}

// A server that stops answers the calls in progress. Its clients begin no more of them on the pipe, and so the server
// does not wait for the pipe.
func TestDrain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := start(t, itself)
		n.open()
		free := make(chan struct{})
		n.kv.get = func(_ context.Context, r *vipkvpb.GetRequest) (*vipkvpb.GetResponse, error) {
			<-free
			return &vipkvpb.GetResponse{Value: r.Key}, nil
		}
		answered := make(chan error, 10)
		for range cap(answered) {
			go func() {
				_, err := n.get(t.Context(), nil)
				answered <- err
			}()
		}
		synctest.Wait()
		n.pipes.Drain()
		stopped := make(chan struct{})
		go func() {
			n.grpc.GracefulStop()
			close(stopped)
		}()
		synctest.Wait()
		close(free)
		for range cap(answered) {
			if err := <-answered; err != nil {
				t.Errorf("a call in progress: %v", err)
			}
		}
		<-stopped
		n.serve(itself)
		time.Sleep(2 * time.Second)
		n.open()
	})
}

// A call that was cancelled after Drain ran on in the server, and delayed its stop.
func TestCancellationAfterDrain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := start(t, itself)
		n.open()
		ended := make(chan error, 1)
		n.kv.get = func(ctx context.Context, _ *vipkvpb.GetRequest) (*vipkvpb.GetResponse, error) {
			<-ctx.Done()
			ended <- ctx.Err()
			return nil, ctx.Err()
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		go func() { _, _ = n.get(ctx, nil) }()
		synctest.Wait()
		n.pipes.Drain()
		synctest.Wait()
		cancel()
		if err := <-ended; !errors.Is(err, context.Canceled) {
			t.Errorf("the call ends on the server with %v", err)
		}
		n.grpc.GracefulStop() // returns only if the pipe ends
	})
}

// The server ends a pipe that had no call for a minute. The next call must open a new pipe.
func TestIdlePipesEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := start(t, itself)
		n.open()
		first := n.conn.mu.pipes["me"]
		for range 5 {
			time.Sleep(idleTimeout / 2)
			if _, err := n.get(t.Context(), nil); err != nil {
				t.Fatal(err)
			}
		}
		if first.needsReplacement() {
			t.Error("a pipe in use was ended")
		}
		time.Sleep(2 * idleTimeout)
		synctest.Wait()
		if first.mu.state != ended {
			t.Errorf("an idle pipe is in state %d", first.mu.state)
		}
		n.open()
	})
}

// When a server dies, the calls on the pipe fail with an unknown outcome, and later ones reach the next server.
func TestReconnect(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := start(t, itself)
		n.open()
		n.kv.get = func(ctx context.Context, _ *vipkvpb.GetRequest) (*vipkvpb.GetResponse, error) {
			<-ctx.Done()
			return nil, ctx.Err()
		}
		failed := make(chan error)
		go func() {
			_, err := n.get(t.Context(), nil)
			failed <- err
		}()
		synctest.Wait()
		n.stop()
		if err := <-failed; status.Code(err) != codes.Unavailable {
			t.Errorf("got %v", err)
		}
		n.kv.get = echo
		n.serve(itself)
		time.Sleep(3 * time.Second)
		n.open()
	})
}

// openLine returns the client's end of an open pipe without a server.
func openLine(t *testing.T) *clientPipe {
	l := newClientPipe()
	l.opened(t.Context())
	return l
}

// When a pipe ends, the outcome of a call is unknown only if the client has begun to send it, and only if the server
// has not refused the pipe's credential: it does not end the pipe before it has answered all calls that it has begun.
func TestCallsOfAPipeThatEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, c := range []struct {
			written bool
			end     error
			sent    bool
			want    codes.Code
		}{
			{false, io.EOF, false, codes.OK},
			{true, io.EOF, true, codes.Unavailable},
			{true, status.Error(codes.Unauthenticated, "revoked"), true, codes.Unauthenticated},
		} {
			l := openLine(t)
			go func() {
				synctest.Wait()
				if c.written {
					l.take(time.Now())
				}
				l.end(c.end)
			}()
			to := peer.Peer{}
			l.mu.peer.Addr = &net.TCPAddr{}
			sent, err := l.invoke(t.Context(), "", Backlog{}, Info{}, "x", &vipkvpb.PutRequest{}, &vipkvpb.PutResponse{},
				&to, nil)
			if sent != c.sent || status.Code(err) != c.want || (to.Addr != nil) != sent {
				t.Errorf("%+v: got %v, %v", c, sent, err)
			}
		}
	})
}

// A call that waited in the client, because the server did not read, gets only the rest of its time there.
func TestTimeInTheClientCounts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := openLine(t)
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()
		go l.invoke(ctx, "", Backlog{}, Info{}, "x", &vipkvpb.PutRequest{}, &vipkvpb.PutResponse{}, new(peer.Peer), nil) // ends with ctx
		time.Sleep(2 * time.Second)
		if batch, _ := l.take(time.Now()); len(batch) != 1 || batch[0].TimeoutMs > 1001 {
			t.Errorf("after 2 of 3 s, the client sends %v", batch)
		}
	})
}

// A response that is too large ended the whole pipe, and with it all other calls. Without a pipe only its call fails.
func TestTooLargeResponse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, errs := openLine(t), []chan error{make(chan error, 1), make(chan error, 1)}
		for _, ended := range errs {
			go func() {
				_, err := l.invoke(t.Context(), "", Backlog{}, Info{}, "x", &vipkvpb.PutRequest{}, &vipkvpb.PutResponse{}, new(peer.Peer), nil)
				ended <- err
			}()
			synctest.Wait()
		}
		part := &vipkvpb.Answer{Id: 1, Response: make([]byte, responseBytesMax/4), More: true}
		for _, a := range []*vipkvpb.Answer{part, part, part, part, part, {Id: 2}, part, {Id: 1}} {
			if err := l.receive(&vipkvpb.Answers{Answers: []*vipkvpb.Answer{a}}); err != nil {
				t.Fatal(err)
			}
		}
		if err := <-errs[0]; status.Code(err) != codes.ResourceExhausted {
			t.Errorf("the call with the large response: %v", err)
		}
		if err := <-errs[1]; err != nil || len(l.mu.calls) != 0 {
			t.Errorf("the other call: %v; %d are in progress", err, len(l.mu.calls))
		}
	})
}

// Each credential has a pipe of its own, and only so many of them are open at a time.
func TestCredentials(t *testing.T) {
	n := start(t, itself)
	n.kv.get = func(ctx context.Context, _ *vipkvpb.GetRequest) (*vipkvpb.GetResponse, error) {
		who := metadata.ValueFromIncomingContext(ctx, credentialHeader)
		return &vipkvpb.GetResponse{Value: []byte(who[0])}, nil
	}
	for range 20 {
		for i := range 2 * pipesMax {
			who := fmt.Sprint("user", i)
			resp, err := vipkvpb.NewKVClient(n.conn).Get(as(t.Context(), who), &vipkvpb.GetRequest{})
			if err != nil || string(resp.Value) != who {
				t.Fatalf("%s is taken for %q, %v", who, resp.GetValue(), err)
			}
		}
	}
	if len(n.conn.mu.pipes) != pipesMax {
		t.Errorf("%d pipes", len(n.conn.mu.pipes))
	}
}

func BenchmarkGet(b *testing.B) {
	methods, s := new(Methods), grpc.NewServer()
	vipkvpb.RegisterKVServer(methods, &kv{get: echo})
	pipes := NewServer(methods.Handler(nil))
	defer pipes.Drain()
	vipkvpb.RegisterKVServer(s, &kv{get: echo})
	vipkvpb.RegisterPipeServer(s, pipes)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		b.Fatal(err)
	}
	go s.Serve(l) // ends with Stop
	defer s.Stop()
	cc, err := grpc.NewClient(l.Addr().String(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		b.Fatal(err)
	}
	conn := New(cc)
	defer conn.Close()
	for name, way := range map[string]grpc.ClientConnInterface{"unary": cc, "pipe": conn} {
		for _, callers := range []int{1, 64} {
			b.Run(fmt.Sprintf("%s/%d", name, callers), func(b *testing.B) {
				b.SetParallelism(callers)
				request, ctx := &vipkvpb.GetRequest{Key: make([]byte, 256)}, as(b.Context(), "me")
				b.RunParallel(func(p *testing.PB) {
					for p.Next() {
						if _, err := vipkvpb.NewKVClient(way).Get(ctx, request); err != nil {
							b.Error(err)
						}
					}
				})
			})
		}
	}
}

func TestContextErrorKeepsItsCode(t *testing.T) {
	n := start(t, itself)
	n.open()
	for cause, want := range map[error]codes.Code{
		context.DeadlineExceeded: codes.DeadlineExceeded, context.Canceled: codes.Canceled, io.EOF: codes.Unknown,
	} {
		n.kv.get = func(context.Context, *vipkvpb.GetRequest) (*vipkvpb.GetResponse, error) { return nil, cause }
		if _, err := n.get(t.Context(), nil); status.Code(err) != want {
			t.Errorf("the handler returns %v: got %v, want %v", cause, err, want)
		}
	}
}
