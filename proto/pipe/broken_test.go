package pipe

import (
	"bytes"
	"context"
	"errors"
	"io"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/proto/reuse"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// lying is a server that answers the first message on each pipe with wrong answers.
type lying struct {
	vipkvpb.UnimplementedPipeServer
	answers func(id uint64) []*vipkvpb.Answer
}

func (l lying) Connect(stream vipkvpb.Pipe_ConnectServer) error {
	if err := stream.SendHeader(metadata.MD{}); err != nil {
		return err
	}
	in, err := stream.Recv()
	if err != nil {
		return err
	}
	if l.answers == nil {
		return nil // ends the pipe without an answer
	}
	for _, a := range l.answers(in.Calls[0].Id) {
		if err := stream.Send(&vipkvpb.Answers{Answers: []*vipkvpb.Answer{a}}); err != nil {
			return err
		}
	}
	<-stream.Context().Done()
	return nil
}

// Whatever a broken server sends: the call on the pipe ends, and the next one goes another way.
func TestBrokenServers(t *testing.T) {
	type answers = []*vipkvpb.Answer
	large := make([]byte, responseBytesMax/4)
	for name, answers := range map[string]func(uint64) answers{
		"no answer":            nil,
		"an answer to no call": func(id uint64) answers { return answers{{Id: id + 1}} },
		"an answer is cut off": func(id uint64) answers { return answers{{Id: id, More: true}, {Id: 9}} },
		"a broken status":      func(id uint64) answers { return answers{{Id: id, Status: []byte{0xff}}} },
		"a broken response":    func(id uint64) answers { return answers{{Id: id, Response: []byte{0xff}}} },
		"parts without end": func(id uint64) answers {
			return slices.Repeat(answers{{Id: id, More: true, Response: large}}, 5)
		},
		"silence": func(uint64) answers { return nil },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := start(t, func(*Server) vipkvpb.PipeServer { return lying{answers: answers} })
				if _, err := n.get(t.Context(), nil); err != nil {
					t.Fatal(err)
				}
				synctest.Wait() // the pipe is open
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				if _, err := n.get(ctx, nil); err == nil {
					t.Error("the call succeeded")
				}
				if name == "silence" || name == "a broken response" || name == "parts without end" {
					return // the pipe goes on
				}
				if ctx.Err() != nil {
					t.Error("the call waited for its deadline")
				}
				if _, err := n.get(t.Context(), nil); err != nil {
					t.Error(err)
				}
			})
		})
	}
}

// fake is a client's stream in memory: it gives the server messages, and keeps the answers.
type fake struct {
	grpc.ServerStream
	ctx     context.Context
	calls   []*vipkvpb.Calls
	answers []*vipkvpb.Answer
}

func (f *fake) Context() context.Context     { return f.ctx }
func (f *fake) SendHeader(metadata.MD) error { return nil }

func (f *fake) Recv() (*vipkvpb.Calls, error) {
	if len(f.calls) == 0 {
		return nil, io.EOF
	}
	next := f.calls[0]
	f.calls = f.calls[1:]
	return next, nil
}

func (f *fake) Send(a *vipkvpb.Answers) error {
	f.answers = append(f.answers, proto.CloneOf(a).Answers...)
	return nil
}

// A client that breaks the rules loses its pipe.
func TestBrokenClients(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		wait := func(ctx context.Context, r *Request) (Response, error) {
			r.MarkCharged()
			<-ctx.Done()
			return Response{}, ctx.Err()
		}
		s := NewServer(wait)
		defer s.Drain()
		many := &vipkvpb.Calls{}
		for id := range uint64(callsMax + 1) {
			many.Calls = append(many.Calls, &vipkvpb.Call{Id: id, Method: "x"})
		}
		twice := &vipkvpb.Calls{Calls: []*vipkvpb.Call{{Id: 1, Method: "x"}, {Id: 1, Method: "x"}}}
		for _, calls := range []*vipkvpb.Calls{many, twice} {
			f := &fake{ctx: t.Context(), calls: []*vipkvpb.Calls{calls}}
			if err := s.Connect(f); status.Code(err) != codes.InvalidArgument {
				t.Errorf("%d calls: %v", len(calls.Calls), err)
			}
		}
	})
}

// counted counts the ends of a charge.
type counted struct{ moved, gone int }

func (c *counted) PartSent() { c.moved++ }
func (c *counted) Release()  { c.gone++ }

// meanwhile is a stream on which other answers become ready while the first message is sent.
type meanwhile struct {
	*fake
	sending chan struct{} // closed by the first Send
}

func (m meanwhile) Send(a *vipkvpb.Answers) error {
	select {
	case <-m.sending:
	default:
		close(m.sending)
		synctest.Wait()
	}
	return m.fake.Send(a)
}

// A small answer does not wait for a large one that is being sent, and all charges end.
func TestLargeAnswersLetOthersPass(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		large, small, sending := new(counted), new(counted), make(chan struct{})
		s := NewServer(func(_ context.Context, r *Request) (Response, error) {
			if r.Id == 1 {
				return Response{Bytes: make([]byte, 1<<20), Charge: large}, nil
			}
			<-sending
			return Response{Bytes: []byte("small"), Charge: small}, nil
		})
		defer s.Drain()
		f := &fake{ctx: t.Context(), calls: []*vipkvpb.Calls{{Calls: []*vipkvpb.Call{
			{Id: 1, Method: "x"}, {Id: 2, Method: "x"}, {Id: 3, Method: "x"}}}}}
		if err := s.Connect(meanwhile{f, sending}); err != nil {
			t.Fatal(err)
		}
		at := slices.IndexFunc(f.answers, func(a *vipkvpb.Answer) bool { return a.Id == 3 })
		if parts := len(f.answers) - 2; parts != 1<<20/answerBatchBytes+1 || at > 3 {
			t.Errorf("%d parts; the small answer came after %d answers", parts, at)
		}
		if large.gone != 1 || large.moved == 0 || small.gone != 2 {
			t.Errorf("the charges ended %d and %d times", large.gone, small.gone)
		}
	})
}

// failing is a stream that cannot send.
type failing struct{ *fake }

func (failing) Send(*vipkvpb.Answers) error { return errors.New("broken") }

func TestChargesEndWithTheStream(t *testing.T) {
	charge := new(counted)
	s := NewServer(func(context.Context, *Request) (Response, error) {
		return Response{Bytes: make([]byte, 1<<20), Charge: charge}, nil
	})
	defer s.Drain()
	one := &vipkvpb.Calls{Calls: []*vipkvpb.Call{{Id: 1, Method: "x"}}}
	f := &fake{ctx: t.Context(), calls: []*vipkvpb.Calls{one}}
	if err := s.Connect(failing{f}); err != nil {
		t.Fatal(err)
	}
	if charge.gone != 1 {
		t.Errorf("the charge ended %d times", charge.gone)
	}
}

// The buffer of an answer in two parts lasts until the second is sent, and is freed once even if the first one fails.
func TestBuffersOutlastTheirAnswers(t *testing.T) {
	want := bytes.Repeat([]byte("s"), answerBatchBytes+100)
	var held []byte
	s := NewServer(func(context.Context, *Request) (Response, error) {
		b, owner := new(reuse.Buffers).Get(len(want))
		held = append(b, want...)
		return Response{Bytes: held, Buffer: owner}, nil
	})
	defer s.Drain()
	one := []*vipkvpb.Calls{{Calls: []*vipkvpb.Call{{Id: 1, Method: "x"}}}}
	f := &fake{ctx: t.Context(), calls: one}
	for _, stream := range []vipkvpb.Pipe_ConnectServer{f, failing{&fake{ctx: t.Context(), calls: one}}} {
		if err := s.Connect(stream); err != nil || bytes.Contains(held, want[:1]) {
			t.Errorf("%T leaves %.8q in the buffer: %v", stream, held, err)
		}
	}
	if len(f.answers) != 2 || !bytes.Equal(slices.Concat(f.answers[0].Response, f.answers[1].Response), want) {
		t.Errorf("the %d parts differ from the answer", len(f.answers))
	}
}

// deaf is a stream of a client that makes calls without end, and reads no answer.
type deaf struct {
	*fake
	last uint64
}

func (d *deaf) Recv() (*vipkvpb.Calls, error) {
	in := &vipkvpb.Calls{}
	for range 100 {
		d.last++
		in.Calls = append(in.Calls, &vipkvpb.Call{Id: d.last, Method: "x"})
	}
	return in, nil
}

func (d *deaf) Send(*vipkvpb.Answers) error {
	<-d.ctx.Done()
	return d.ctx.Err()
}

// The server does not refuse more and more calls of a client that reads no refusals.
func TestRefusalsThatNobodyReads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var refused atomic.Int32
		s := NewServer(func(context.Context, *Request) (Response, error) {
			refused.Add(1)
			return Response{}, status.Error(codes.ResourceExhausted, "busy")
		})
		defer s.Drain()
		ctx, cancel := context.WithCancel(t.Context())
		ended := make(chan error)
		go func() { ended <- s.Connect(&deaf{fake: &fake{ctx: ctx}}) }()
		synctest.Wait()
		// The first message with answers may have taken some.
		if n := refused.Load(); n < backlogMax || n > 4*backlogMax {
			t.Errorf("%d calls were refused", n)
		}
		cancel()
		if err := <-ended; !errors.Is(err, context.Canceled) {
			t.Error(err)
		}
	})
}

// While a node could not read the rights of callers, 1,000 calls on a pipe failed in groups of 64, one group after the
// other. So the last ones waited 48 s instead of 3 s, and no cancellation arrived meanwhile.
func TestCallsThatWaitForALookUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var cancelled atomic.Int32
		s := NewServer(func(ctx context.Context, r *Request) (Response, error) {
			select {
			case <-ctx.Done():
				cancelled.Add(1)
			case <-time.After(3 * time.Second): // the request is not charged before
			}
			return Response{}, status.Error(codes.ResourceExhausted, "credentials cannot be checked now")
		})
		defer s.Drain()
		many := &vipkvpb.Calls{}
		for id := range uint64(1000) {
			many.Calls = append(many.Calls, &vipkvpb.Call{Id: id, Method: "x"})
		}
		many.Calls = append(many.Calls, &vipkvpb.Call{Id: 7})
		began, f := time.Now(), &fake{ctx: t.Context(), calls: []*vipkvpb.Calls{many}}
		if err := s.Connect(f); err != nil || len(f.answers) != 1000 {
			t.Errorf("%d answers, %v", len(f.answers), err)
		}
		if took := time.Since(began); took > 4*time.Second || cancelled.Load() != 1 {
			t.Errorf("the last answer came after %v; %d calls were cancelled", took, cancelled.Load())
		}
	})
}

// Calls whose requests are not charged may hold little memory, however long their handlers look up rights.
func TestUnchargedRequestsAreFew(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var begun atomic.Int32
		s := NewServer(func(ctx context.Context, r *Request) (Response, error) {
			begun.Add(1)
			<-ctx.Done()
			return Response{}, ctx.Err()
		})
		defer s.Drain()
		f := &fake{ctx: t.Context()}
		for id := range uint64(100) {
			f.calls = append(f.calls, &vipkvpb.Calls{Calls: []*vipkvpb.Call{
				{Id: id, Method: "x", Request: make([]byte, unchargedBytesMax/4), TimeoutMs: 10_000}}})
		}
		ended := make(chan error)
		go func() { ended <- s.Connect(f) }()
		time.Sleep(5 * time.Second)
		if n := begun.Load(); n != 5 {
			t.Errorf("%d calls have begun, want 5", n)
		}
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
}

// FuzzServer sends random messages to a server. The server must not panic, and must answer each call that it begins
// exactly once.
func FuzzServer(f *testing.F) {
	add := func(calls ...*vipkvpb.Call) {
		b, err := proto.Marshal(&vipkvpb.Calls{Calls: calls})
		if err != nil {
			f.Fatal(err)
		}
		f.Add(b, b[:len(b)/2])
	}
	request, err := proto.Marshal(&vipkvpb.GetRequest{Key: []byte("k")})
	if err != nil {
		f.Fatal(err)
	}
	get := vipkvpb.KV_Get_FullMethodName
	add(&vipkvpb.Call{Id: 1, Method: get, Request: request}, &vipkvpb.Call{Id: 2, Method: get, TimeoutMs: 1})
	add(&vipkvpb.Call{Id: 1, Method: get, Request: request}, &vipkvpb.Call{Id: 1}, &vipkvpb.Call{Id: 7})
	add(&vipkvpb.Call{Id: 1, Method: "no", Request: []byte{0xff}}, &vipkvpb.Call{Id: 1, Method: get})
	methods := new(Methods)
	vipkvpb.RegisterKVServer(methods, &kv{get: echo})
	s := NewServer(methods.Handler(nil))
	f.Cleanup(s.Drain)
	f.Fuzz(func(t *testing.T, one, two []byte) {
		stream := &fake{ctx: t.Context()}
		begun := map[uint64]int{}
		for _, b := range [][]byte{one, two} {
			in := &vipkvpb.Calls{}
			if proto.Unmarshal(b, in) != nil {
				continue // gRPC ends the stream
			}
			stream.calls = append(stream.calls, in)
			for _, c := range in.Calls {
				if c.Method != "" {
					begun[c.Id]++
				}
			}
		}
		if s.Connect(stream) != nil {
			return // an id was used twice
		}
		for _, a := range stream.answers {
			if !a.More {
				begun[a.Id]--
			}
		}
		for id, left := range begun {
			if left != 0 {
				t.Errorf("call %d has %d answers too few", id, left)
			}
		}
	})
}

// FuzzClient sends random messages to a client. Each call of the client must end, with an answer or an error.
func FuzzClient(f *testing.F) {
	for _, a := range [][]*vipkvpb.Answer{
		{{Id: 1, Response: []byte("a"), More: true}, {Id: 1, Response: []byte("b")}},
		{{Id: 1, Status: []byte{8, 5}}}, {{Id: 2}}, {{Id: 1}, {Id: 1}},
	} {
		b, err := proto.Marshal(&vipkvpb.Answers{Answers: a, Closing: len(a) > 1})
		if err != nil {
			f.Fatal(err)
		}
		f.Add(b)
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		in := &vipkvpb.Answers{}
		if proto.Unmarshal(b, in) != nil {
			return
		}
		l := newClientPipe()
		l.opened(t.Context())
		c := &call{done: make(chan struct{})}
		l.begin(&vipkvpb.Call{Method: "x"}, c, new(peer.Peer))
		l.take(time.Now())
		err := l.receive(in)
		l.end(io.EOF)
		<-c.done
		if c.err != nil {
			return
		}
		var want []byte
		for _, a := range in.Answers {
			if want = append(want, a.Response...); !a.More {
				break
			}
		}
		if err == nil && !bytes.Equal(c.response, want) {
			t.Errorf("got %q, want %q", c.response, want)
		}
	})
}
