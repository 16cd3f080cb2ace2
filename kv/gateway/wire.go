package gateway

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/status"
	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/kv/gateway/admission"
	"github.com/vipkv/vipkv/proto/codec"
	"github.com/vipkv/vipkv/proto/pipe"
)

// transport is gRPC's low-level stream. Unlike grpc.ServerStream, it can read a message's length before the body
// arrives, so that the message can be charged first. grpc.ServerTransportStreamFromContext returns a value with these
// methods, but they are not in gRPC's public API. The TestHalfMessages tests fail if a new version of gRPC changes
// these methods.
type transport interface {
	// ReadMessageHeader fills header with the next bytes from the client, or returns io.EOF if the client sends no
	// more. It enlarges the stream's flow control window so that the client can send len(header) bytes.
	ReadMessageHeader(header []byte) error
	// WriteStatus ends the stream and unblocks pending reads.
	WriteStatus(*status.Status) error
	// RecvCompress returns the value of the header grpc-encoding.
	RecvCompress() string
}

// wire reads and writes the messages of an admitted call, and charges them. Handlers of streaming calls get a wire as
// their grpc.ServerStream.
type wire struct {
	grpc.ServerStream
	ctx       context.Context
	transport transport
	share     *admission.Share
	shapes    shapes
	arrived   time.Time // when readMessage read the newest header; see pipe.WithArrival

	idleTimer, bodyTimer *time.Timer // of RecvMsg and readMessage; nil before the first message
}

func newWire(
	ctx context.Context, ss grpc.ServerStream, s *admission.Share, known shapes,
) (*wire, error) {
	t, ok := grpc.ServerTransportStreamFromContext(ctx).(transport)
	if !ok {
		return nil, errors.New("this version of gRPC cannot report a message's length in advance")
	}
	w := &wire{ServerStream: ss, ctx: ctx, transport: t, share: s, shapes: known}
	if s.Rule.OpensPipe {
		w.ctx = pipe.WithArrival(ctx, &w.arrived)
		w.ctx = pipe.WithRetirement(w.ctx, s.Retired)
		w.ctx = pipe.WithWindow(w.ctx, s.Window)
	}
	return w, w.answerUncompressed()
}

// Context implements grpc.ServerStream.
func (w *wire) Context() context.Context { return w.ctx }

// receiveSingle reads the only message of a call. It fails if another message follows, or if the client has not closed
// its side of the stream within admission.ReceiveTimeout.
func (w *wire) receiveSingle(into any) error {
	timer := w.endAfter(nil, admission.ReceiveTimeout, "the request did not arrive")
	defer timer.Stop()
	encoded, err := w.readMessage()
	if errors.Is(err, io.EOF) {
		return notReceived(err)
	} else if err != nil {
		return err
	}
	defer encoded.Free()
	var next [headerLength]byte
	if err := w.transport.ReadMessageHeader(next[:]); err == nil {
		return status.Error(codes.InvalidArgument, "the call has more than one message")
	} else if !errors.Is(err, io.EOF) {
		return notReceived(err)
	}
	timer.Stop() // the timeout is for the client; decode may wait for other large requests
	return decode(w.ctx, w.share, w.shapes, encoded.ReadOnlyData(), into)
}

// RecvMsg implements grpc.ServerStream. It first releases the charge of the previous message, so the handler must be
// done with that message. A pipe ends if RecvMsg takes longer than admission.PipeIdleMax. Other streams may stay idle
// for any time.
func (w *wire) RecvMsg(into any) error {
	w.share.ReleaseRequest()
	if w.share.Rule.OpensPipe {
		w.idleTimer = w.endAfter(w.idleTimer, admission.PipeIdleMax, "no call arrived")
		defer w.idleTimer.Stop()
	}
	encoded, err := w.readMessage()
	if err != nil {
		return err
	}
	defer encoded.Free()
	return decode(w.ctx, w.share, w.shapes, encoded.ReadOnlyData(), into)
}

// headerLength is the length of a message's header: one byte that is 0 for an uncompressed message, and four bytes with
// the length of the body.
const headerLength = 5

// readMessage reads the header of the next message, charges the message, and reads its body. On a pipe, it may wait
// until the quota has room for the message. After the charge, the body must arrive within admission.ReceiveTimeout.
// readMessage returns io.EOF if the client has closed its side of the stream instead of sending a header.
func (w *wire) readMessage() (mem.Buffer, error) {
	var header [headerLength]byte
	err := w.transport.ReadMessageHeader(header[:])
	if errors.Is(err, io.EOF) {
		return nil, io.EOF
	} else if err != nil {
		return nil, notReceived(err)
	}
	w.arrived = time.Now()
	size := int(binary.BigEndian.Uint32(header[1:]))
	if w.share.Rule.OpensPipe {
		err = w.share.ReceiveCalls(w.ctx, size)
	} else {
		err = w.share.Receive(size)
	}
	if err != nil {
		return nil, err
	}
	w.bodyTimer = w.endAfter(w.bodyTimer, admission.ReceiveTimeout, "the request did not arrive")
	defer w.bodyTimer.Stop()
	// Despite its name, ReadMessageHeader can read any bytes, and it fills a single buffer. gRPC's Read would keep each
	// frame separately, and a frame of one byte takes about 40 bytes of memory.
	body := buffers{}.Get(size)
	if err := w.transport.ReadMessageHeader(*body); err != nil {
		buffers{}.Put(body)
		return nil, notReceived(err)
	}
	if header[0] != 0 {
		return w.decompress(mem.NewBuffer(body, buffers{}))
	}
	return mem.NewBuffer(body, buffers{}), nil
}

// decode charges the memory for decoding a message to s, and then decodes it. The encoded bytes must be charged
// already. A large message may first have to wait (Share.ChargeDecoding).
func decode(
	ctx context.Context, s *admission.Share, known shapes, encoded []byte, into any,
) error {
	message, ok := into.(gproto.Message)
	if !ok {
		return fmt.Errorf("a request is a %T, not a message", into)
	}
	requestShape, ok := known[message.ProtoReflect().Descriptor()]
	if !ok {
		return fmt.Errorf("%T is not a request of a registered service", into)
	}
	err := s.ChargeDecoding(ctx, func() (int, error) { return countObjects(encoded, requestShape) })
	if err != nil {
		return err
	}
	// Discard unknown fields, because they could hold memory that is no longer charged. Decoded data can outlive the
	// charge of its message in two cases: a pipe's calls keep running after the next message is read, and a Commit's
	// cleanup continues after the answer.
	if err := codec.UnmarshalKnown(encoded, message); err != nil {
		return status.Error(codes.InvalidArgument, "the request cannot be decoded for this method")
	}
	return accept(s, message)
}

// accept authorises a decoded request of any protocol.
func accept(s *admission.Share, message gproto.Message) error {
	// Keep the request only if the audit log needs it. Keeping every request would hold a pipe's
	// last message in memory after its charge is released.
	if s.Rule.Manages {
		s.Request = message
	}
	return s.Authorize(message)
}

// endAfter returns a timer that ends the call with DeadlineExceeded after d, unless the timer is stopped. The error
// message starts with the text in the parameter why. stopped is nil, or an earlier result for the same d and why.
func (w *wire) endAfter(stopped *time.Timer, d time.Duration, why string) *time.Timer {
	if stopped != nil {
		stopped.Reset(d)
		return stopped
	}
	return time.AfterFunc(d, func() {
		late := status.Newf(codes.DeadlineExceeded, "%s within %s", why, d)
		_ = w.transport.WriteStatus(late) // fails when the call has ended
	})
}

// endStream ends a streaming call with an error before its handler has returned, which unblocks a pending read.
func endStream(ctx context.Context, err error) {
	if t, ok := grpc.ServerTransportStreamFromContext(ctx).(transport); ok {
		_ = t.WriteStatus(status.Convert(fitTrailers(err))) // fails when the call has ended
	}
}

// notReceived returns the error for a message that did not arrive.
func notReceived(err error) error {
	if s, ok := status.FromError(err); ok {
		return s.Err()
	}
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return status.Error(codes.InvalidArgument, "the call ended before its request was complete")
	}
	return status.Error(codes.Canceled, "the connection ended before the request arrived")
}

// partBytes is the size of the parts in which an answer is sent. Each part that is sent shows that the client is
// still reading the answer.
const partBytes = 64 << 10

// SendMsg implements grpc.ServerStream. It normally returns once gRPC has queued the message. The message stays charged
// until gRPC has written it to the connection. If a pipe's message exceeds the caller's quota, SendMsg blocks until the
// message is written.
func (w *wire) SendMsg(m any) error {
	message, ok := m.(gproto.Message)
	if !ok {
		return fmt.Errorf("an answer is a %T, not a message", m)
	}
	size := codec.Size(message)
	out, err := w.newOutgoing(size)
	if err != nil {
		return err
	}
	answer := out.Answer
	encoded, err := codec.AppendSized((*out.whole)[:0], message, size)
	if err != nil {
		answer.Release()
		return fmt.Errorf("encode an answer: %w", err)
	}
	// Admission never refuses the messages of a pipe. To bound their memory, a pipe sends only one message at a time
	// while the caller is over its quota.
	if w.share.Rule.OpensPipe && answer.OverQuota {
		out.sent = make(chan struct{})
	}
	err = w.ServerStream.SendMsg(out.split(encoded))
	if err == nil && out.sent != nil {
		select {
		case <-out.sent:
		case <-w.ServerStream.Context().Done():
		}
	}
	if err != nil || w.ServerStream.Context().Err() != nil {
		// The stream has ended. gRPC drops the message, but may not release its buffers.
		answer.Release()
	}
	return err
}

// newOutgoing charges an answer of size bytes, and gets a buffer for it.
//
// An ordinary answer may be refused, so it is charged before it gets a buffer. A pipe's message is never refused, and
// is charged for the capacity of its buffer. The buffer pool rounds sizes up, and the excess matters on a pipe, which
// can queue over a thousand small messages.
func (w *wire) newOutgoing(size int) (*outgoing, error) {
	if !w.share.Rule.OpensPipe {
		answer, err := w.share.Answer(size)
		if err != nil {
			return nil, err
		}
		return &outgoing{Answer: answer, whole: buffers{}.Get(max(size, bufferBytesMin))}, nil
	}
	out := &outgoing{unpooled: size > pipePooledBytesMax}
	if out.unpooled {
		out.whole = new(make([]byte, size))
	} else {
		out.whole = buffers{}.Get(max(size, bufferBytesMin))
	}
	var err error
	out.Answer, err = w.share.Answer(cap(*out.whole))
	return out, err
}

// pipePooledBytesMax is the size up to which an outgoing message on a pipe uses gRPC's buffer pool. The pool would give
// a larger message a buffer of 1 MiB, and the charge for that buffer could throttle the tenant.
const pipePooledBytesMax = 32 << 10

// pooledBytesMax is the largest size class of gRPC's pool. Above it, the pool returns any buffer that is large enough,
// so a message could hold a buffer many times larger than the message's charge.
const pooledBytesMax = 1 << 20

// buffers is a buffer pool. It uses gRPC's pool for the sizes that fit its classes, and allocates other buffers afresh.
type buffers struct{}

// isPooled reports whether a size fits a class. There is none between pipePooledBytesMax and pooledBytesMax.
func isPooled(n int) bool {
	return n <= pipePooledBytesMax || pooledBytesMax/4 <= n && n <= pooledBytesMax
}

// Get implements mem.BufferPool.
func (buffers) Get(n int) *[]byte {
	if !isPooled(n) {
		b := make([]byte, n)
		return &b
	}
	return mem.DefaultBufferPool().Get(n)
}

// Put implements mem.BufferPool.
func (buffers) Put(b *[]byte) {
	if isPooled(cap(*b)) {
		mem.DefaultBufferPool().Put(b)
	}
}

// bufferBytesMin is the minimum capacity of an answer's buffer. gRPC does not call outgoing.Put for very small buffers,
// so an answer in such a buffer would stay charged.
const bufferBytesMin = 2 << 10

// outgoing is an encoded answer that was passed to gRPC for sending. It implements mem.BufferPool in order to track
// progress: gRPC calls Put for each part that it has written to the connection.
type outgoing struct {
	*admission.Answer
	whole       *[]byte      // the buffer that holds all parts
	unpooled    bool         // whole is not from the pool, and must not go there
	unsentParts atomic.Int32 // parts that gRPC has not given back yet

	sent chan struct{} // if not nil, closed when gRPC has given back all parts
}

// split divides the encoded answer into parts of partBytes, without copying. The last part also takes the remainder.
func (o *outgoing) split(encoded []byte) encodedMessage {
	n := max(len(encoded)/partBytes, 1)
	o.unsentParts.Store(int32(n))
	parts := make(encodedMessage, n)
	for i := range parts {
		part := encoded[i*partBytes:]
		if i < n-1 {
			part = part[:partBytes]
		}
		parts[i] = mem.NewBuffer(&part, o)
	}
	return parts
}

// Get implements mem.BufferPool.
func (o *outgoing) Get(n int) *[]byte { return mem.DefaultBufferPool().Get(n) }

// Put implements mem.BufferPool.
func (o *outgoing) Put(*[]byte) {
	if o.unsentParts.Add(-1) > 0 {
		o.PartSent()
		return
	}
	o.Release()
	if o.sent != nil {
		close(o.sent)
	}
	if !o.unpooled {
		buffers{}.Put(o.whole)
	}
}

// encodedMessage is a message that SendMsg has already encoded.
type encodedMessage mem.BufferSlice

// serverCodec is the codec for protocol buffers, except that it returns an encodedMessage unchanged.
type serverCodec struct{ codec.GRPC }

// Marshal implements encoding.CodecV2.
func (c serverCodec) Marshal(v any) (mem.BufferSlice, error) {
	if m, ok := v.(encodedMessage); ok {
		return mem.BufferSlice(m), nil
	}
	return c.GRPC.Marshal(v)
}
