package gateway

import (
	"context"
	"errors"
	"io"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/test/bufconn"
	"google.golang.org/protobuf/encoding/protowire"
	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/kv/gateway/admission"
	"github.com/vipkv/vipkv/proto/authz"
	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/proto/wait"
)

// rawPipe is a pipe without the client's code.
type rawPipe struct {
	*served
	vipkvpb.Pipe_ConnectClient
	last uint64
}

func (s *served) pipe(conn grpc.ClientConnInterface, credential string) *rawPipe {
	s.t.Helper()
	ctx := metadata.AppendToOutgoingContext(s.t.Context(), "authorization", "Bearer "+credential)
	p, err := vipkvpb.NewPipeClient(conn).Connect(ctx)
	if err != nil {
		s.t.Fatal(err)
	}
	return &rawPipe{served: s, Pipe_ConnectClient: p}
}

// send begins calls of one method, all in one message.
func (p *rawPipe) send(n int, method string, request gproto.Message) {
	p.t.Helper()
	encoded, err := gproto.Marshal(request)
	if err != nil {
		p.t.Fatal(err)
	}
	calls := &vipkvpb.Calls{}
	for range n {
		p.last++
		calls.Calls = append(calls.Calls, &vipkvpb.Call{Id: p.last, Method: method, Request: encoded})
	}
	if err := p.Send(calls); err != nil && !errors.Is(err, io.EOF) { // Recv returns the reason for EOF
		p.t.Fatal(err)
	}
}

// call makes one call and waits for its answer, while no other is in progress. It returns the error of the call or, if
// the server has refused the pipe, that of the pipe.
func (p *rawPipe) call(method string, request, response gproto.Message) error {
	p.t.Helper()
	p.send(1, method, request)
	var encoded []byte
	for {
		in, err := p.Recv()
		if err != nil {
			return err
		}
		for _, a := range in.Answers {
			encoded = append(encoded, a.Response...)
			if len(a.Status) > 0 {
				s := status.New(codes.Unknown, "").Proto()
				if err := gproto.Unmarshal(a.Status, s); err != nil {
					p.t.Fatal(err)
				}
				return status.ErrorProto(s)
			}
			if !a.More {
				return gproto.Unmarshal(encoded, response)
			}
		}
	}
}

func (s *served) untilNothingIsHeld() {
	s.t.Helper()
	s.until("nothing is held", func() bool {
		ofRequests, ofAnswers := s.control.Held()
		return ofAnswers == 0 && ofRequests == 0
	})
}

// A call on a pipe has the answers, errors and limits of a unary one. An open pipe holds no memory between calls.
func TestCallsOnAPipe(t *testing.T) {
	s := serve(t)
	p := s.pipe(s.dial(), "tenant1")
	for range 3 {
		put := new(vipkvpb.PutResponse)
		err := p.call(vipkvpb.KV_Put_FullMethodName, &vipkvpb.PutRequest{Key: []byte("k")}, put)
		if err != nil || put.Version != 7 {
			t.Errorf("put: %v, %v", put, err)
		}
		scan := new(vipkvpb.ScanResponse)
		err = p.call(vipkvpb.KV_Scan_FullMethodName, &vipkvpb.ScanRequest{}, scan)
		if err != nil || len(scan.Items) != 1 || len(scan.Items[0].Value) != 4<<20 {
			t.Errorf("scan: %d items, %v", len(scan.Items), err)
		}
	}
	for method, want := range map[string]codes.Code{
		vipkvpb.KV_Get_FullMethodName:        codes.Unimplemented, // not by this server
		"/vipkv.v1.KV/Made/up":               codes.Unimplemented,
		vipkvpb.Pipe_Connect_FullMethodName:  codes.Unimplemented,
		healthpb.Health_Check_FullMethodName: codes.OK,
	} {
		if err := p.call(method, &vipkvpb.GetRequest{}, new(vipkvpb.GetResponse)); status.Code(err) != want {
			t.Errorf("%s: %v, want %s", method, err, want)
		}
	}
	s.untilNothingIsHeld()
	large := &vipkvpb.PutRequest{Value: make([]byte, admission.RequestBytesMax)}
	p.send(1, vipkvpb.KV_Put_FullMethodName, large)
	var tooLarge *rpcerr.TooLargeError
	if _, err := p.Recv(); !errors.As(rpcerr.Decode(err), &tooLarge) {
		t.Errorf("a message over the limit: %v", err)
	}
	s.untilNothingIsHeld()
}

// The gateway must refuse a pipe without a valid credential, and must not read messages from that pipe.
func TestPipesOfStrangers(t *testing.T) {
	s := serve(t)
	for _, credential := range []string{"", "made up"} {
		p := s.pipe(s.dial(), credential)
		p.send(1000, vipkvpb.KV_Put_FullMethodName, &vipkvpb.PutRequest{})
		if _, err := p.Recv(); status.Code(err) != codes.Unauthenticated {
			t.Errorf("as %q: %v", credential, err)
		}
	}
	if ofRequests, _ := s.control.Held(); ofRequests != 0 {
		t.Errorf("%d bytes are charged", ofRequests)
	}
}

// A client that reads no answers holds no more on pipes than without them, and keeps nobody out.
func TestPipesThatNobodyReads(t *testing.T) {
	s := serve(t)
	before := heap()
	conn := s.dial()
	for range 10 {
		p := s.pipe(conn, "tenant1")
		p.send(500, vipkvpb.KV_Scan_FullMethodName, &vipkvpb.ScanRequest{})
		p.send(500, vipkvpb.KV_Put_FullMethodName, &vipkvpb.PutRequest{})
		if _, err := p.Header(); err != nil {
			t.Fatal(err)
		}
	}
	s.until("the tenant has used its share", func() bool {
		_, ofAnswers := s.control.Held()
		return ofAnswers > 24<<20
	})
	after := heap()
	if _, held := s.control.Held(); held > 34<<20 || after > before+budget {
		t.Errorf("%d MiB are charged, and the process holds %d MiB more", held>>20, (after-before)>>20)
	}
	scan := func(credential string) error {
		return s.pipe(s.dial(), credential).call(vipkvpb.KV_Scan_FullMethodName, &vipkvpb.ScanRequest{},
			new(vipkvpb.ScanResponse))
	}
	var throttled *rpcerr.ThrottledError
	err := scan("tenant1")
	if !errors.As(rpcerr.Decode(err), &throttled) {
		t.Errorf("one more scan: %v", err)
	}
	if err := scan("tenant2"); err != nil {
		t.Errorf("another tenant's scan: %v", err)
	}
	if err := conn.Close(); err != nil {
		t.Fatal(err)
	}
	s.untilNothingIsHeld()
}

// A message on a pipe was refused when its tenant had used up its share of the node's memory. That ended the pipe, and
// cancelled all calls on it. Without a pipe such a refusal concerns one call.
func TestFullShareDoesNotEndPipes(t *testing.T) {
	w := &sleeper{}
	s := serveWith(t, func(c *admission.Config) {
		c.RequestsMax, c.DeadlineMax, c.Wait = 4096, time.Minute, w
	})
	s.kv.read = make(chan uint32)
	p := s.pipe(s.dial(), "tenant1")
	p.send(1, vipkvpb.KV_Scan_FullMethodName, &vipkvpb.ScanRequest{})
	s.until("the scan is in progress", func() bool { return s.kv.reading.Load() == 1 })
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	s.useShare(ctx, "tenant1")
	p.send(1, vipkvpb.KV_Put_FullMethodName, &vipkvpb.PutRequest{Key: []byte("k")})
	s.until("the message waits for the share", w.slept.Load)
	<-s.kv.read
	cancel()
	for answers := 0; answers < 2; {
		in, err := p.Recv()
		if err != nil {
			t.Fatal(err)
		}
		for _, a := range in.Answers {
			if answers++; len(a.Status) > 0 {
				t.Errorf("call %d: %q", a.Id, a.Status)
			}
		}
	}
}

// sleeper records that admission has paused.
type sleeper struct {
	wait.Real
	slept atomic.Bool
}

func (s *sleeper) Sleep(ctx context.Context, d time.Duration) error {
	s.slept.Store(true)
	return s.Real.Sleep(ctx, d)
}

// refuser records that a known credential was refused.
type refuser struct {
	roles
	refused atomic.Bool
}

func (r *refuser) AuthenticateCached(credential string) (authz.Principal, error, bool) {
	p, err, ok := r.roles.AuthenticateCached(credential)
	r.refused.CompareAndSwap(false, err != nil)
	return p, err, ok
}

// useShare begins to send so many requests of a tenant that it gets no memory for more, until ctx ends.
func (s *served) useShare(ctx context.Context, credential string) {
	s.t.Helper()
	ofRequests := func() int64 {
		held, _ := s.control.Held()
		return held
	}
	s.until("all requests have been read", func() bool { return ofRequests() == 0 })
	message := make([]byte, admission.RequestBytesMax)
	for range 8 {
		go s.half(ctx, credential, message) // ends with ctx
	}
	s.until("the tenant has used its share", func() bool { return ofRequests() >= 32<<20 })
}

// A pipe stayed open after its credential had been revoked. Its owner could go on to use up the memory of the tenant,
// by messages that the node read only to refuse the calls in them.
func TestRevokedCredentialEndsItsPipe(t *testing.T) {
	revoked := new(sync.Map)
	auth := &refuser{roles: roles{t, revoked}}
	s := serveWith(t, func(c *admission.Config) { c.Authenticator = auth })
	s.kv.read = make(chan uint32)
	p := s.pipe(s.dial(), "tenant1")
	p.send(1, vipkvpb.KV_Scan_FullMethodName, &vipkvpb.ScanRequest{})
	s.until("the scan is in progress", func() bool { return s.kv.reading.Load() == 1 })
	revoked.Store("tenant1", true)
	p.send(1, vipkvpb.KV_Put_FullMethodName, &vipkvpb.PutRequest{Key: []byte("k")})
	s.until("the message is refused", auth.refused.Load)
	<-s.kv.read
	in, err := p.Recv()
	if err != nil || in.Answers[0].Id != 1 || len(in.Answers[0].Status) > 0 {
		t.Errorf("the call in progress: %v, %v", in, err)
	}
	if in, err := p.Recv(); status.Code(err) != codes.Unauthenticated {
		t.Errorf("after the revocation: %v, %v", in, err)
	}
}

// A client that keeps its pipe open without a call, though the server has asked it to end the pipe, loses it.
func TestIdlePipesAreEnded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := bufconn.Listen(1 << 20)
		s := serveOn(t, l, nil)
		conn, err := grpc.NewClient("passthrough:///node", grpc.WithTransportCredentials(insecure.NewCredentials()),
			grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return l.DialContext(ctx) }))
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = conn.Close() }() // nothing is in progress
		p := s.pipe(conn, "tenant1")
		began, asked := time.Now(), 0
		for in := new(vipkvpb.Answers); err == nil; in, err = p.Recv() {
			if in.Closing {
				asked++
			}
		}
		took := time.Since(began)
		if status.Code(err) != codes.DeadlineExceeded || took != admission.PipeIdleMax || asked == 0 {
			t.Errorf("the pipe ended after %s and %d demands: %v", took, asked, err)
		}
	})
}

// A server that stops does not wait for open pipes.
func TestPipesDrain(t *testing.T) {
	s := serve(t)
	p := s.pipe(s.dial(), "tenant1")
	err := p.call(vipkvpb.KV_Put_FullMethodName, &vipkvpb.PutRequest{}, new(vipkvpb.PutResponse))
	if err != nil {
		t.Fatal(err)
	}
	s.admitting.Drain()
	if in, err := p.Recv(); err != nil || !in.Closing {
		t.Errorf("got %v, %v", in, err)
	}
	stopped := make(chan struct{})
	go func() {
		s.server.GracefulStop()
		close(stopped)
	}()
	if err := p.CloseSend(); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	select {
	case <-stopped:
	case <-ctx.Done():
		t.Error("the server waits")
	}
}

// Only the request of a call is charged while the call is in progress. Unknown fields beside it must not stay in memory.
func TestPaddedCallsHoldNoMemory(t *testing.T) {
	s := serve(t)
	s.kv.read = make(chan uint32)
	p := s.pipe(s.dial(), "tenant1")
	call := &vipkvpb.Call{Method: vipkvpb.KV_Scan_FullMethodName}
	call.ProtoReflect().SetUnknown(protowire.AppendBytes(
		protowire.AppendTag(nil, 1000, protowire.BytesType), make([]byte, 3<<20)))
	const calls = 40
	before := heap()
	for range calls {
		call.Id++
		if err := p.Send(&vipkvpb.Calls{Calls: []*vipkvpb.Call{call}}); err != nil {
			t.Fatal(err)
		}
	}
	s.until("all calls are in progress", func() bool { return s.kv.reading.Load() == calls })
	if after := heap(); after > before+32<<20 {
		charged, _ := s.control.Held()
		t.Errorf("the calls hold %d MiB, and %d bytes are charged", (after-before)>>20, charged)
	}
}

// Lock fails with a long cycle of long keys.
func (p *pages) Lock(context.Context, *vipkvpb.LockRequest) (*vipkvpb.LockResponse, error) {
	defer p.reading.Add(1)
	cycle := slices.Repeat([]*vipkvpb.LockWait{{Key: make([]byte, 4096)}}, cycleLengthMax)
	return nil, &rpcerr.DeadlockError{Deadlock: &vipkvpb.Deadlock{Cycle: cycle}}
}

// An error can be much larger than its request. It is charged like a response until it is sent.
func TestUnreadErrorsAreCharged(t *testing.T) {
	s := serve(t)
	conn := s.dial()
	const calls = 60
	s.pipe(conn, "tenant1").send(calls, vipkvpb.KV_Lock_FullMethodName, &vipkvpb.LockRequest{Key: []byte("k")})
	s.until("all calls have ended", func() bool {
		begun := s.kv.reading.Load()
		ofRequests, _ := s.control.Held()
		return begun == calls && ofRequests == 0
	})
	if _, charged := s.control.Held(); charged < calls/2*64<<10 {
		t.Errorf("%d bytes are charged for %d errors of 64 KiB", charged, calls)
	}
	if err := conn.Close(); err != nil {
		t.Fatal(err)
	}
	s.untilNothingIsHeld()
}
