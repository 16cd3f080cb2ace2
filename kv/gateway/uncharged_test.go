package gateway

import (
	"bytes"
	"encoding/binary"
	"net"
	"testing"
	"testing/synctest"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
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

func (c *rawConn) open(id uint32, method string) {
	var b bytes.Buffer
	e := hpack.NewEncoder(&b)
	e.SetMaxDynamicTableSizeLimit(0)
	for _, h := range [][2]string{{":method", "POST"}, {":scheme", "http"}, {":path", method}, {":authority", "x"},
		{"content-type", "application/grpc"}, {"te", "trailers"}, {"authorization", "Bearer tenant1"}} {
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
