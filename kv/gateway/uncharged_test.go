package gateway

import (
	"bytes"
	"context"
	"encoding/binary"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
	"google.golang.org/grpc"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/test/bufconn"
	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/kv/gateway/admission"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// rawConn speaks HTTP/2 itself. Its streams have a window of 0, so the node can send no message.
type rawConn struct {
	t *testing.T
	*http2.Framer
	out  bytes.Buffer
	conn net.Conn
}

func (s *served) raw() *rawConn {
	conn, err := net.Dial("tcp", s.addr)
	if err != nil {
		s.t.Fatal(err)
	}
	return s.rawOn(conn)
}

func (s *served) rawOn(conn net.Conn) *rawConn {
	s.t.Cleanup(func() { _ = conn.Close() })
	c := &rawConn{t: s.t, conn: conn}
	c.out.WriteString(http2.ClientPreface)
	c.Framer = http2.NewFramer(&c.out, nil)
	_ = c.WriteSettings(http2.Setting{ID: http2.SettingInitialWindowSize, Val: 0})
	go func() {
		for in := http2.NewFramer(nil, conn); ; {
			if _, err := in.ReadFrame(); err != nil {
				return
			}
		}
	}()
	return c
}

func (c *rawConn) flush() {
	if _, err := c.out.WriteTo(c.conn); err != nil {
		c.t.Fatal(err)
	}
}

func (c *rawConn) open(id uint32, method string) { c.openAs(id, method, "tenant1") }

func (c *rawConn) openAs(id uint32, method, credential string) {
	var b bytes.Buffer
	e := hpack.NewEncoder(&b)
	e.SetMaxDynamicTableSizeLimit(0)
	for _, h := range [][2]string{{":method", "POST"}, {":scheme", "http"}, {":path", method}, {":authority", "x"},
		{"content-type", "application/grpc"}, {"te", "trailers"}, {"authorization", "Bearer " + credential}} {
		_ = e.WriteField(hpack.HeaderField{Name: h[0], Value: h[1]})
	}
	_ = c.WriteHeaders(http2.HeadersFrameParam{StreamID: id, BlockFragment: b.Bytes(), EndHeaders: true})
}

func TestUnreadPipesDoNotLockOutOtherTenants(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, conn := serveInBubble(t, func(*admission.Config) {})
		var pipes []*rawPipe
		for range 64 {
			p := s.pipe(conn, "tenant1")
			for range 2 { // fills the client's window
				p.send(800, "/x", &vipkvpb.PutRequest{})
				synctest.Wait()
			}
			pipes = append(pipes, p)
		}
		for range 1200 {
			for _, p := range pipes {
				p.send(1, "/x", &vipkvpb.PutRequest{})
			}
			synctest.Wait()
		}
		ctx := metadata.AppendToOutgoingContext(t.Context(), "authorization", "Bearer tenant2")
		if _, err := vipkvpb.NewKVClient(conn).Put(ctx, &vipkvpb.PutRequest{}); err != nil {
			t.Errorf("a Put of another tenant: %v", err)
		}
	})
}

// Each pipe may send one message beyond its tenant's quota. Together, these messages can be larger than the other half
// of the pool.
func TestMessagesBeyondTheQuotaDoNotLockOutOtherTenants(t *testing.T) {
	const eighths = 1 // of the default limits
	const pipes = 128 * eighths
	synctest.Test(t, func(t *testing.T) {
		l := bufconn.Listen(1 << 20)
		s := serveOn(t, l, func(c *admission.Config) {
			c.RequestsMax, c.UnsentBytesMax, c.ConnectionsMax = 4096, eighths*8<<20, 2*pipes
		})
		conn, err := l.Dial()
		if err != nil {
			t.Fatal(err)
		}
		c := s.rawOn(conn)
		_ = c.WriteWindowUpdate(0, 1<<20) // of the connection
		id := uint64(1 << 63)             // long ids make long answers
		send := func(stream uint32, n int, method string) {
			calls := &vipkvpb.Calls{}
			for range n {
				id++
				calls.Calls = append(calls.Calls, &vipkvpb.Call{Id: id, Method: method})
			}
			encoded, _ := gproto.Marshal(calls)
			_ = c.WriteData(stream, false, append(binary.BigEndian.AppendUint32([]byte{0}, uint32(len(encoded))), encoded...))
			c.flush()
			synctest.Wait()
		}
		for i := range uint32(pipes) {
			c.open(2*i+1, vipkvpb.Pipe_Connect_FullMethodName)
			c.flush()
			synctest.Wait()
		}
		for i := range uint32(eighths) {
			for range 830 { // uses up the quota
				send(2*i+1, 1, "/x")
			}
		}
		for i := uint32(eighths); i < pipes; i++ {
			send(2*i+1, 1, "/x") // blocks the pipe's writer, so that the next 127 refusals share a message
			send(2*i+1, 63, vipkvpb.KV_Put_FullMethodName)
			send(2*i+1, 64, vipkvpb.KV_Put_FullMethodName)
			_ = c.WriteWindowUpdate(2*i+1, 100)
		}
		c.flush()
		synctest.Wait()
		_, held := s.control.Held()
		if held < eighths*8<<20 {
			t.Errorf("only %d KiB of answers are charged", held>>10)
		}
		other := admission.Call{Method: vipkvpb.KV_Get_FullMethodName, Credential: "tenant2"}
		err = s.control.Do(t.Context(), other, func(_ context.Context, s *admission.Share) error {
			return s.ExpectPredicted()
		})
		if err != nil {
			t.Errorf("a Get of another tenant, while %d KiB of answers are charged: %v", held>>10, err)
		}
	})
}

func TestTinyFramesHoldNoMoreThanIsCharged(t *testing.T) {
	s := serve(t)
	c := s.raw()
	const pipes, size = 100, 20_000
	for i := range uint32(pipes) {
		c.open(2*i+1, vipkvpb.Pipe_Connect_FullMethodName)
		_ = c.WriteData(2*i+1, false, binary.BigEndian.AppendUint32([]byte{0}, size+1))
	}
	c.flush()
	s.until("all are charged", func() bool { n, _ := s.control.Held(); return n >= pipes*(size+2048*128) })
	before := heap()
	for range size / 100 {
		for i := range uint32(pipes) {
			for range 100 {
				_ = c.WriteData(2*i+1, false, []byte{1})
			}
		}
		c.flush()
	}
	grown := int64(heap()) - int64(before)
	charged, _ := s.control.Held()
	if grown > charged {
		t.Errorf("%d KiB of bodies hold %d MiB; %d MiB are charged", pipes*size>>10, grown>>20, charged>>20)
	}
}

// gRPC keeps each unread frame together with its padding, which does not count towards the stream's window.
func TestHealthWatchesHoldNoUnreadFrames(t *testing.T) {
	const watches = 20
	synctest.Test(t, func(t *testing.T) {
		l := bufconn.Listen(4 << 10)
		s := serveOn(t, l, func(c *admission.Config) { c.RequestsMax = 4096 })
		conn, err := l.Dial()
		if err != nil {
			t.Fatal(err)
		}
		c := s.rawOn(conn)
		padding := make([]byte, 255)
		before := heap()
		for i := range uint32(watches) {
			id := 2*i + 1
			c.openAs(id, healthpb.Health_Watch_FullMethodName, "")
			_ = c.WriteWindowUpdate(id, 100)
			_ = c.WriteData(id, false, make([]byte, headerLength)) // an empty request
			for range 830 {
				_ = c.WriteDataPadded(id, false, make([]byte, 57), padding) // too long for gRPC to merge
			}
			for range 1000 {
				_ = c.WriteDataPadded(id, false, []byte{0}, padding) // too few for gRPC to merge
			}
			c.flush()
		}
		time.Sleep(time.Hour)
		if grown := int64(heap()) - int64(before); grown > watches*200<<10 {
			t.Errorf("%d health watches without a credential hold %d KiB", watches, grown>>10)
		}
	})
}

func TestUnreadAnswersHoldNoLargerBuffers(t *testing.T) {
	s := serve(t)
	s.kv.page.Items[0].Value = make([]byte, 1<<20)
	s.kv.committing = func() {}
	conn := s.dial()
	ctx := metadata.AppendToOutgoingContext(t.Context(), "authorization", "Bearer tenant1")
	large := &vipkvpb.CommitRequest{Mutations: []*vipkvpb.Mutation{{Key: make([]byte, 17<<20)}}}
	own := grpc.ForceCodec(plainCodec{}) // the client must not use the pool
	before := heap()
	for i := range int64(24) {
		if _, err := vipkvpb.NewKVClient(conn).Commit(ctx, large, own); err != nil {
			t.Fatal(err)
		}
		unread, err := conn.NewStream(ctx, &grpc.StreamDesc{}, vipkvpb.KV_Scan_FullMethodName)
		if err != nil {
			t.Fatal(err)
		}
		_ = unread.SendMsg(&vipkvpb.ScanRequest{})
		s.until("the answer waits", func() bool { _, n := s.control.Held(); return n > (i+1)<<20 })
	}
	grown := int64(heap()) - int64(before)
	_, charged := s.control.Held()
	if grown > 3*charged {
		t.Errorf("%d MiB are held, %d MiB are charged", grown>>20, charged>>20)
	}
}

// plainCodec encodes messages without gRPC's pool of buffers.
type plainCodec struct{}

func (plainCodec) Name() string                    { return "proto" }
func (plainCodec) Marshal(v any) ([]byte, error)   { return gproto.Marshal(v.(gproto.Message)) }
func (plainCodec) Unmarshal(b []byte, v any) error { return gproto.Unmarshal(b, v.(gproto.Message)) }

// The smallest buffer of an answer has 4 KiB, even if the message in it has only a few bytes.
func TestSmallMessagesOnUnreadPipesHoldNoMoreThanIsCharged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, conn := serveInBubble(t, func(*admission.Config) {})
		var pipes []*rawPipe
		for range 8 {
			p := s.pipe(conn, "tenant1")
			for range 2 { // fills the client's window
				p.send(800, "/x", &vipkvpb.PutRequest{})
				synctest.Wait()
			}
			pipes = append(pipes, p)
		}
		before := heap()
		for range 500 {
			for _, p := range pipes {
				p.send(1, "/x", &vipkvpb.PutRequest{})
			}
			synctest.Wait()
		}
		grown := int64(heap()) - int64(before)
		if _, charged := s.control.Held(); grown > charged*3/2 {
			t.Errorf("%d KiB are held, %d KiB are charged", grown>>10, charged>>10)
		}
	})
}
