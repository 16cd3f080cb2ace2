package node_test

import (
	"context"
	"crypto/rand"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/kv/client/clienttest"
	"github.com/vipkv/vipkv/proto/reqid"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// A node and the fake of package clienttest both answer each retry as they have answered its first attempt.
func TestRetriesOutliveTheirStream(t *testing.T) {
	t.Run("node", func(t *testing.T) {
		c := newCluster(t, 1)
		_, credential, err := c.admin.Admin().CreateTenant(t.Context(), "acme")
		c.must(err)
		c.splitAt("acme", "m") // a commit with the key "k" needs a coordinator
		checkRetries(t, c.dial(), credential)
	})
	t.Run("clienttest", func(t *testing.T) {
		fake := clienttest.StartPlaintext(t, 1)
		conn, err := grpc.NewClient(fake.Endpoints()[0], grpc.WithTransportCredentials(insecure.NewCredentials()))
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		checkRetries(t, conn, fake.Tenant("acme"))
	})
}

// retrier makes calls, and sends them again.
type retrier struct {
	t     *testing.T
	ctx   context.Context
	again []func()
}

// attempt makes a call that must succeed, and adds its retry to r.again.
func attempt[Req any, Resp gproto.Message](
	r *retrier, call func(context.Context, Req, ...grpc.CallOption) (Resp, error), req Req,
) Resp {
	r.t.Helper()
	first, err := call(r.ctx, req)
	if err != nil {
		r.t.Fatalf("%T: %v", req, err)
	}
	r.again = append(r.again, func() {
		if got, err := call(r.ctx, req); err != nil || !gproto.Equal(asFirst(got), asFirst(first)) {
			r.t.Errorf("%T %v, sent again: %v, %v; want %v", req, req, got, err, first)
		}
	})
	return first
}

// asFirst returns an answer without its marks of a duplicate.
func asFirst(m gproto.Message) gproto.Message {
	switch m := m.(type) {
	case *vipkvpb.AppendResponse:
		if m != nil {
			m.Duplicate = false
		}
	case *vipkvpb.ReplaceResponse:
		m.Duplicate = false
	case *vipkvpb.BatchAppendResponse:
		asFirst(m.Outcomes[0].Appended)
	case *vipkvpb.CommitResponse:
		m.Duplicate = false
		asFirst(m.Appended[0])
	}
	return m
}

func checkRetries(t *testing.T, conn *grpc.ClientConn, credential string) {
	r := &retrier{t: t, ctx: metadata.AppendToOutgoingContext(t.Context(), "authorization", "Bearer "+credential)}
	streams, kv, s := vipkvpb.NewStreamsClient(conn), vipkvpb.NewKVClient(conn), []byte("s")
	id := func() *vipkvpb.RequestId {
		made := reqid.New(time.Now().UnixMilli(), [16]byte([]byte(rand.Text())))
		return &vipkvpb.RequestId{Id: made[:]}
	}
	message := func(clientID string, id *vipkvpb.RequestId) *vipkvpb.AppendRequest {
		return &vipkvpb.AppendRequest{Stream: s, Records: []*vipkvpb.Record{{ClientId: clientID, Body: []byte("b")}}, RequestId: id}
	}
	retryAll := func(after string) {
		before, err := streams.Head(r.ctx, &vipkvpb.HeadRequest{Stream: s})
		for _, retry := range r.again {
			retry()
		}
		if h, headErr := streams.Head(r.ctx, &vipkvpb.HeadRequest{Stream: s}); err != nil || headErr != nil || !gproto.Equal(h, before) {
			t.Fatalf("after %s, retries have changed the head from %v to %v: %v, %v", after, before, h, err, headErr)
		}
	}
	attempt(r, streams.DeleteStream, &vipkvpb.DeleteStreamRequest{Stream: s, RequestId: id()})
	version := attempt(r, streams.Append, message("", id())).Version
	attempt(r, streams.Append, message("a", id()))
	attempt(r, streams.Append, message("a", id())) // a duplicate by its client id
	attempt(r, streams.AppendRemembered, &vipkvpb.AppendRememberedRequest{Append: message("b", id()), RememberMs: 3_600_000})
	attempt(r, streams.BatchAppend, &vipkvpb.BatchAppendRequest{Appends: []*vipkvpb.AppendRequest{message("c", nil)}, RequestId: id()})
	attempt(r, kv.Commit, &vipkvpb.CommitRequest{Appends: []*vipkvpb.AppendRequest{message("d", nil)}, RequestId: id()})
	attempt(r, kv.Commit, &vipkvpb.CommitRequest{Appends: []*vipkvpb.AppendRequest{message("e", nil)}, RequestId: id(),
		Mutations: []*vipkvpb.Mutation{{Key: []byte("k")}}})
	attempt(r, streams.Retain, &vipkvpb.RetainRequest{Stream: s, KeepMs: 60_000, RequestId: id()})
	for range 2 {
		version = attempt(r, streams.Replace, &vipkvpb.ReplaceRequest{Stream: s, Seq: 1, IfVersion: version, RequestId: id()}).Version
	}
	retryAll("the calls")
	if _, err := streams.Redact(r.ctx, &vipkvpb.RedactRequest{Stream: s, Seq: 1}); err != nil {
		t.Fatal(err)
	}
	retryAll("a redaction")
	if _, err := streams.Truncate(r.ctx, &vipkvpb.TruncateRequest{Stream: s, BeforeSeq: 4}); err != nil {
		t.Fatal(err)
	}
	retryAll("a truncation")
	for next := uint64(7); next <= 8; next++ {
		attempt(r, streams.DeleteStream, &vipkvpb.DeleteStreamRequest{Stream: s, RequestId: id()})
		retryAll("a deletion")
		if got := attempt(r, streams.Append, message("a", id())); got.Duplicate || got.FirstSeq != next {
			t.Fatalf("a new request with a client id of the deleted stream: %v", got)
		}
		retryAll("a new stream")
	}
}
