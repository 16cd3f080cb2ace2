package lifecycle

import (
	"context"
	"time"

	spb "google.golang.org/genproto/googleapis/rpc/status"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	pb "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/pipe"
	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// This file has the ordered calls on a pipe (vipkvpb.Call.Position), which only the SDKs for TypeScript and Python send.

// orderedWrite is a write, and the call in which the SDK would send it.
type orderedWrite struct {
	tx client.Transaction
	exchange
}

// writeInOrder sends several writes at once. They must take effect in their order up to the first refusal, and the others not at
// all. Like an SDK, it then sends those again.
func (s *sequence) writeInOrder() (followed bool) {
	t := s.drawActive()
	s.outwaitExpiry(t)
	writes := make([]orderedWrite, 2+s.rand.IntN(7))
	for i := range writes {
		writes[i] = s.drawOrdered(t)
	}
	for len(writes) > 0 {
		last := s.now()
		errs, done := s.sendInOrder(t, writes), 0
		for ; done < len(writes) && errs[done] == nil; done++ {
			last = s.applyOrdered(t, writes[done], last)
		}
		if followed = followed || done > 1; done < len(writes) {
			s.logf("%v %s", t, describe(writes[done].tx))
			s.expect(errs[done], t.outcomes(writes[done].tx, last)...)
			done++
		}
		for _, err := range errs[done:] {
			if !pipe.IsSkipped(err) {
				s.failf("a write behind a refused one has the answer %v", err)
			}
		}
		s.compare(t)
		writes = writes[done:]
	}
	return followed
}

// drawOrdered draws a put, an append, or a commit of both. An earlier write may make its condition fail.
func (s *sequence) drawOrdered(t *tenant) (w orderedWrite) {
	m := client.Mutation{Key: []byte(keyName(s.rand.IntN(countersFrom))), Value: s.drawValue()}
	a := client.Append{Stream: s.drawStream(), Records: []client.Record{{Body: s.drawValue()}}}
	w.exchange = s.wire.withhold(s.ctx, func(ctx context.Context) { // the answers are empty, so their errors mean nothing
		switch s.rand.IntN(5) {
		case 0:
			w.tx = client.Transaction{Mutations: []client.Mutation{m}, Appends: []client.Append{a}}
			_, _ = t.client.Commit(ctx, w.tx)
		case 1:
			c := s.drawCondition(t, string(m.Key))
			w.tx = client.Transaction{Mutations: []client.Mutation{m}, Conditions: []client.Condition{c}}
			_, _ = t.client.Put(ctx, m.Key, m.Value, client.PutOptions{IfVersion: c.Version, IfAbsent: c.Version == 0})
		case 2:
			w.tx = client.Transaction{Mutations: []client.Mutation{m}}
			_, _ = t.client.Put(ctx, m.Key, m.Value, client.PutOptions{})
		default:
			w.tx = client.Transaction{Appends: []client.Append{a}}
			_, _ = t.client.Append(ctx, a.Stream, a.Records, client.AppendOptions{})
		}
	})[0]
	return w
}

// sendInOrder sends writes in one message on a new pipe, fills in their responses, and returns their errors.
func (s *sequence) sendInOrder(t *tenant, writes []orderedWrite) []error {
	_, err := t.client.Begin(s.ctx) // for a connection and the tenant's credential
	s.must(err)
	like := s.wire.lastExchange()
	ctx, cancel := context.WithTimeout(metadata.NewOutgoingContext(s.ctx, like.header), patience)
	defer cancel()
	stream, err := vipkvpb.NewPipeClient(s.wire.route(like.conn)).Connect(ctx)
	s.must(err)
	calls := &vipkvpb.Calls{}
	for i, w := range writes {
		request, err := pb.Marshal(w.request)
		s.must(err)
		calls.Calls = append(calls.Calls, &vipkvpb.Call{Id: uint64(i + 1), Position: uint32(i + 1), Method: w.method, Request: request,
			TimeoutMs: uint32(patience / time.Millisecond)})
	}
	s.logf("%v sends %d writes in order", t, len(writes))
	s.must(stream.Send(calls))
	errs := make([]error, len(writes))
	for left := len(writes); left > 0; {
		in, err := stream.Recv()
		s.must(err)
		for _, a := range in.Answers {
			failure := &spb.Status{}
			s.must(pb.Unmarshal(a.Status, failure))
			s.must(pb.Unmarshal(a.Response, writes[a.Id-1].response))
			errs[a.Id-1], left = rpcerr.Decode(status.ErrorProto(failure)), left-1
		}
	}
	return errs
}

// applyOrdered adds an acknowledged write to the model, and returns its version. That must follow the given one.
func (s *sequence) applyOrdered(t *tenant, w orderedWrite, after uint64) uint64 {
	version := w.response.(interface{ GetVersion() uint64 }).GetVersion()
	s.logf("at %d: %v %s", version, t, describe(w.tx))
	if s.expect(nil, t.outcomes(w.tx, version)...); version <= after {
		s.failf("the write has the version %d, but is ordered after %d", version, after)
	}
	for _, m := range w.tx.Mutations {
		t.put(string(m.Key), item{value: string(m.Value), version: version})
	}
	for _, a := range w.tx.Appends {
		got, _ := w.response.(*vipkvpb.AppendResponse)
		if commit, ok := w.response.(*vipkvpb.CommitResponse); ok {
			got = commit.Appended[0]
		}
		s.appended(t, a, client.Appended{FirstSeq: got.FirstSeq, LastSeq: got.LastSeq, Epoch: got.Epoch, Version: version})
	}
	s.settle(t, version)
	return version
}
