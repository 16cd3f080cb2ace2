package gateway

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"net/http"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/health"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/kv/gateway/admission"
	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// budget is the most memory that all callers together may use on a node.
const budget = 256 << 20

// pages is a KV that answers each scan with a page of 4 MiB, even if less was requested.
type pages struct {
	vipkvpb.UnimplementedKVServer
	page *vipkvpb.ScanResponse
	// read, unless nil, receives the requested page size of each scan. The scan blocks until then.
	read    chan uint32
	reading atomic.Int64
	// committing is called by each Commit.
	committing func()
}

func (p *pages) Scan(ctx context.Context, req *vipkvpb.ScanRequest) (*vipkvpb.ScanResponse, error) {
	if p.read == nil {
		return p.page, nil
	}
	p.reading.Add(1)
	select {
	case p.read <- req.MaxBytes:
		return &vipkvpb.ScanResponse{}, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func (p *pages) Put(context.Context, *vipkvpb.PutRequest) (*vipkvpb.PutResponse, error) {
	return &vipkvpb.PutResponse{Version: 7}, nil
}

func (p *pages) Commit(context.Context, *vipkvpb.CommitRequest) (*vipkvpb.CommitResponse, error) {
	p.committing()
	return &vipkvpb.CommitResponse{}, nil
}

// served is a server of clients on loopback, without TLS.
type served struct {
	t         *testing.T
	control   *admission.Control
	admitting *Registrar
	server    *grpc.Server
	kv        *pages
	addr      string
}

func serve(t *testing.T) *served {
	t.Helper()
	return serveWith(t, func(c *admission.Config) { c.RequestsMax, c.DeadlineMax = 4096, time.Minute })
}

func serveWith(t *testing.T, change func(*admission.Config)) *served {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	return serveOn(t, l, change)
}

func serveOn(t *testing.T, l net.Listener, change func(*admission.Config)) *served {
	t.Helper()
	control := testControl(t, change)
	s := grpc.NewServer(ServerOptions(control)...)
	admitting := NewRegistrar(control, s)
	page := &vipkvpb.ScanResponse{Items: []*vipkvpb.Item{{Key: []byte("k"), Value: make([]byte, 4<<20)}}}
	kv := &pages{page: page}
	vipkvpb.RegisterKVServer(admitting, kv)
	healthpb.RegisterHealthServer(admitting, health.NewServer())
	ended := make(chan error, 1)
	go func() { ended <- s.Serve(control.Listen(l)) }()
	t.Cleanup(func() {
		admitting.Drain()
		s.Stop()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
	return &served{t, control, admitting, s, kv, l.Addr().String()}
}

func (s *served) dial() *grpc.ClientConn {
	s.t.Helper()
	// With a window that grows, the client would buffer the answers that the test does not read.
	c, err := grpc.NewClient("passthrough:///"+s.addr, grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithStaticStreamWindowSize(64<<10), grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(16<<20)))
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() { _ = c.Close() }) // may be closed already
	return c
}

// until polls until ok returns true.
func (s *served) until(what string, ok func() bool) {
	s.t.Helper()
	tick, deadline := time.NewTicker(time.Millisecond), time.After(time.Minute)
	defer tick.Stop()
	for !ok() {
		select {
		case <-tick.C:
		case <-deadline:
			ofRequests, ofAnswers := s.control.Held()
			s.t.Fatalf("never happened: %s (the node holds %d bytes of requests, %d of answers)", what, ofRequests, ofAnswers)
		}
	}
}

// heap returns the number of bytes that the process uses.
func heap() uint64 {
	runtime.GC()
	runtime.GC() // pools give their buffers back in two steps
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return m.HeapInuse + m.StackInuse
}

// half sends a Put message without its last byte, on a connection of its own. It returns the gRPC status of the
// answer, or "" if the connection was closed.
func (s *served) half(ctx context.Context, credential string, message []byte) string {
	protocols := new(http.Protocols)
	protocols.SetUnencryptedHTTP2(true)
	transport := &http.Transport{Protocols: protocols}
	defer transport.CloseIdleConnections()
	header := make([]byte, headerLength)
	binary.BigEndian.PutUint32(header[1:], uint32(len(message)))
	never, begun := io.Pipe()
	defer func() { _ = begun.Close() }() // never fails
	body := io.MultiReader(bytes.NewReader(header), bytes.NewReader(message[1:]), never)
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+s.addr+vipkvpb.KV_Put_FullMethodName, body)
	if err != nil {
		s.t.Error(err)
		return ""
	}
	req.Header.Set("Content-Type", "application/grpc")
	req.Header.Set("Te", "trailers")
	req.Header.Set("Authorization", "Bearer "+credential)
	resp, err := transport.RoundTrip(req)
	if err != nil {
		return ""
	}
	_ = resp.Body.Close() // the answer is in its headers
	return resp.Header.Get("Grpc-Status")
}

// A caller without a credential could make the node hold 8.4 MB per call for any time: gRPC read the whole message
// before the caller was authenticated.
func TestHalfMessagesOfStrangers(t *testing.T) {
	s := serve(t)
	message := make([]byte, 8<<20)
	before := heap()
	answers := map[string]int{}
	var mu sync.Mutex
	var all sync.WaitGroup
	for range 1000 {
		all.Go(func() {
			code := s.half(t.Context(), "nobody's", message)
			mu.Lock()
			defer mu.Unlock()
			answers[code]++
		})
	}
	all.Wait()
	after := heap()
	t.Logf("the process holds %d MiB more", (int64(after)-int64(before))>>20)
	if after > before+budget {
		t.Errorf("the process holds %d MiB more", (after-before)>>20)
	}
	if n := answers["16"]; n == 0 || n+answers[""] != 1000 {
		t.Errorf("got the status codes %v, want Unauthenticated (16) or a connection that was refused", answers)
	}
	if ofRequests, _ := s.control.Held(); ofRequests != 0 {
		t.Errorf("%d bytes are charged to callers that nobody knows", ofRequests)
	}
}

// A tenant's messages are charged before they are read. A tenant can use up its own share, while other tenants are
// still served.
func TestHalfMessagesOfATenant(t *testing.T) {
	s := serve(t)
	message := make([]byte, admission.RequestBytesMax)
	const calls = 100
	before := heap()
	ctx, cancel := context.WithCancel(t.Context())
	answers := make(chan string, calls)
	for range calls {
		go func() { answers <- s.half(ctx, "tenant1", message) }() // ends with ctx
	}
	const share = 32 << 20 / admission.RequestBytesMax
	for range calls - share {
		if code := <-answers; code != "8" {
			t.Errorf("got the status code %q, want ResourceExhausted (8)", code)
		}
	}
	if ofRequests, _ := s.control.Held(); ofRequests != share*admission.RequestBytesMax {
		t.Errorf("%d bytes are charged, want %d messages", ofRequests, share)
	}
	after := heap()
	t.Logf("the process holds %d MiB more", (int64(after)-int64(before))>>20)
	if after > before+budget {
		t.Errorf("the process holds %d MiB more", (after-before)>>20)
	}
	other := metadata.AppendToOutgoingContext(t.Context(), "authorization", "Bearer tenant2")
	if _, err := vipkvpb.NewKVClient(s.dial()).Put(other, &vipkvpb.PutRequest{Value: make([]byte, 1<<20)}); err != nil {
		t.Errorf("another tenant's call: %v", err)
	}
	cancel()
	for range share {
		<-answers
	}
	s.until("the messages are given back", func() bool {
		ofRequests, _ := s.control.Held()
		return ofRequests == 0
	})
}

// A tenant that did not read its answers held 5 MB a call, outside of all limits.
func TestAnswersThatNobodyReads(t *testing.T) {
	s := serve(t)
	conn := s.dial()
	before := heap()
	ctx := metadata.AppendToOutgoingContext(t.Context(), "authorization", "Bearer tenant1")
	for range 150 {
		stream, err := conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true}, vipkvpb.KV_Scan_FullMethodName)
		if err != nil {
			t.Fatal(err)
		}
		if err := errors.Join(stream.SendMsg(&vipkvpb.ScanRequest{}), stream.CloseSend()); err != nil {
			t.Fatal(err)
		}
		if _, err := stream.Header(); err != nil { // there is an answer, or a refusal
			t.Fatal(err)
		}
	}
	after := heap()
	t.Logf("the process holds %d MiB more", (int64(after)-int64(before))>>20)
	if after > before+budget {
		t.Errorf("the process holds %d MiB more", (after-before)>>20)
	}
	_, ofAnswers := s.control.Held()
	if ofAnswers < 24<<20 || ofAnswers > 32<<20 {
		t.Errorf("%d bytes of answers are charged, want about half of 64 MiB", ofAnswers)
	}
	_, err := vipkvpb.NewKVClient(s.dial()).Scan(ctx, &vipkvpb.ScanRequest{})
	var throttled *rpcerr.ThrottledError
	if !errors.As(rpcerr.Decode(err), &throttled) || throttled.RetryAfterMs == 0 {
		t.Errorf("one more scan: %v", err)
	}
	other := metadata.AppendToOutgoingContext(t.Context(), "authorization", "Bearer tenant2")
	if _, err := vipkvpb.NewKVClient(s.dial()).Scan(other, &vipkvpb.ScanRequest{}); err != nil {
		t.Errorf("another tenant's scan: %v", err)
	}
	if err := conn.Close(); err != nil {
		t.Fatal(err)
	}
	s.until("the answers are given back", func() bool {
		_, ofAnswers := s.control.Held()
		return ofAnswers == 0
	})
}

// A thousand concurrent scans made a node hold 2 GB of pages, most of which it then refused to send. Pages are
// charged before they are read, and get smaller the more of them are in progress.
func TestPagesArePaidForBeforeTheyAreRead(t *testing.T) {
	s := serve(t)
	s.kv.read = make(chan uint32)
	conn := s.dial()
	ctx := metadata.AppendToOutgoingContext(t.Context(), "authorization", "Bearer tenant1")
	const calls = 1000
	answers := make(chan error, calls)
	for range calls {
		go func() { // ends with its call
			_, err := vipkvpb.NewKVClient(conn).Scan(ctx, &vipkvpb.ScanRequest{})
			answers <- err
		}()
	}
	s.until("each scan reads or is refused", func() bool {
		return int(s.kv.reading.Load())+len(answers) == calls
	})
	_, held := s.control.Held()
	total, under := int64(0), s.kv.reading.Load()
	for range under {
		total += int64(<-s.kv.read)
	}
	if under < 100 || total > held || held > 32<<20 {
		t.Errorf("%d scans are under way, for pages of %d bytes together; %d are charged", under, total, held)
	}
	for range calls {
		var throttled *rpcerr.ThrottledError
		if err := <-answers; err != nil && !errors.As(rpcerr.Decode(err), &throttled) {
			t.Errorf("a scan: %v", err)
		}
	}
}

// Clients get the expected answers to valid calls, and the expected errors for invalid messages.
func TestServedCalls(t *testing.T) {
	s := serve(t)
	conn := s.dial()
	ctx := metadata.AppendToOutgoingContext(t.Context(), "authorization", "Bearer tenant1")
	kv := vipkvpb.NewKVClient(conn)
	for range 3 {
		if resp, err := kv.Put(ctx, &vipkvpb.PutRequest{Key: []byte("k")}); err != nil || resp.Version != 7 {
			t.Errorf("put: %v, %v", resp, err)
		}
		resp, err := kv.Scan(ctx, &vipkvpb.ScanRequest{})
		if err != nil || len(resp.Items) != 1 || len(resp.Items[0].Value) != 4<<20 {
			t.Errorf("scan: %d items, %v", len(resp.GetItems()), err)
		}
	}
	_, err := kv.Put(ctx, &vipkvpb.PutRequest{Value: make([]byte, admission.RequestBytesMax)})
	var large *rpcerr.TooLargeError
	if !errors.As(rpcerr.Decode(err), &large) || large.Limit != admission.RequestBytesMax {
		t.Errorf("a request over the limit: %v", err)
	}
	if _, err := kv.Get(ctx, &vipkvpb.GetRequest{}); status.Code(err) != codes.Unimplemented {
		t.Errorf("a method that is not there: %v", err)
	}
	if resp, err := healthpb.NewHealthClient(conn).Check(t.Context(), &healthpb.HealthCheckRequest{}); err != nil ||
		resp.Status != healthpb.HealthCheckResponse_SERVING {
		t.Errorf("health without a credential: %v, %v", resp, err)
	}
	watch, err := healthpb.NewHealthClient(conn).Watch(t.Context(), &healthpb.HealthCheckRequest{})
	if err != nil {
		t.Fatal(err)
	}
	if resp, err := watch.Recv(); err != nil || resp.Status != healthpb.HealthCheckResponse_SERVING {
		t.Errorf("a stream: %v, %v", resp, err)
	}
	s.until("nothing is held", func() bool {
		ofRequests, ofAnswers := s.control.Held()
		return ofAnswers == 0 && ofRequests == 0
	})
}
