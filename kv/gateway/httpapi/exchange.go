package httpapi

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"math"
	"net/http"
	"os"
	"slices"
	"strconv"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/kv/gateway/admission"
	"github.com/vipkv/vipkv/proto/callinfo"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/txn/mvcc"
)

const (
	jsonType  = "application/json"
	bytesType = "application/octet-stream"
	// callHeader is callinfo.Header in its canonical form. In the answer to a failed call, it holds the id.
	callHeader = "Vipkv-Call"
	// partBytes is the size of the parts in which an answer is written. Each shows that the client is still reading.
	partBytes = 64 << 10
	// skipBytesMax is the size of the largest unread body that is skipped to keep its connection open.
	skipBytesMax = 16 << 10
)

// route translates between HTTP and one method of gRPC.
type route struct {
	method  string // the full name
	watches bool   // the method is called again and again; see Server.watch
	// prepare, if set, makes the calls that must precede the method.
	prepare func(s *Server, ctx context.Context, x *exchange) error
	decode  func(ctx context.Context, x *exchange, into proto.Message) error
	encode  func(x *exchange, answer proto.Message) ([]byte, error)
}

// newRoute returns a route whose functions get the messages of the method with their own types.
func newRoute[Request, Answer proto.Message](
	method string, decode func(*exchange, Request) error, encode func(*exchange, Answer) ([]byte, error),
) route {
	return route{method: method,
		decode: func(ctx context.Context, x *exchange, into proto.Message) error {
			if err := decode(x, into.(Request)); err != nil {
				return err
			}
			return x.share.ChargeDecoding(ctx, func() (int, error) { return 0, nil }) // a large value waits for its turn
		},
		encode: func(x *exchange, answer proto.Message) ([]byte, error) { return encode(x, answer.(Answer)) }}
}

// exchange is one request with its answer. It implements gateway.Exchange.
type exchange struct {
	w     http.ResponseWriter
	r     *http.Request
	route route
	name  string // the key or the stream in the path

	share    *admission.Share // of the call in progress
	callID   callinfo.ID      // 0 until the request goes to admission
	options  options
	bodyRead bool
	bounds   seqBounds // of a read of a stream: what its times stand for
	token    []byte    // of a watch: the position after the last event
	begun    bool      // of a watch: the headers are sent

	status      int
	contentType string
	version     uint64 // for ETag; 0: none
	body        []byte
	charge      *admission.Answer // for body
}

// Decode implements gateway.Exchange.
func (x *exchange) Decode(ctx context.Context, s *admission.Share, into proto.Message) error {
	x.share, x.options = s, newOptions(x.r)
	if err := x.route.decode(ctx, x, into); err != nil {
		return err
	}
	if !x.bodyRead && x.hasBody() {
		return rpcerr.Invalid("body", "this route takes none")
	}
	return x.options.finish(s.Rule.Writes)
}

// hasBody reports whether the request has a body, of which it may read a byte. With HTTP/2, an empty one need not have a length.
func (x *exchange) hasBody() bool {
	if x.r.ContentLength >= 0 {
		return x.r.ContentLength > 0
	}
	_, err := io.ReadFull(x.r.Body, make([]byte, 1))
	x.bodyRead = errors.Is(err, io.EOF)
	return !x.bodyRead
}

// Encode implements gateway.Exchange.
func (x *exchange) Encode(s *admission.Share, answer proto.Message) (err error) {
	if x.body, err = x.route.encode(x, answer); err != nil {
		return err
	}
	x.charge, err = s.Answer(len(x.body))
	return err
}

// readValue reads a body that is a value or a record.
func (x *exchange) readValue() ([]byte, error) {
	return x.readBody(func(n int) error {
		if n > mvcc.MaxValueBytes {
			return rpcerr.TooLarge("value", n, mvcc.MaxValueBytes)
		}
		return x.share.ReceiveText(n)
	})
}

// readBody reads the whole body. It first passes its size to charge. If the size is unknown, it passes the size so far
// after each part.
func (x *exchange) readBody(charge func(n int) error) (body []byte, err error) {
	if encoding := x.r.Header.Get("Content-Encoding"); encoding != "" && encoding != "identity" {
		return nil, rpcerr.Invalid("Content-Encoding", "compressed requests are not supported")
	}
	if n := int(min(x.r.ContentLength, math.MaxInt)); n >= 0 {
		if err := charge(n); err != nil {
			return nil, err
		}
		body = make([]byte, n)
		if _, err := io.ReadFull(x.r.Body, body); err != nil {
			return nil, notReceived(err)
		}
		x.bodyRead = true
		return body, nil
	}
	for !x.bodyRead {
		body = slices.Grow(body, 4<<10)
		n, err := x.r.Body.Read(body[len(body):cap(body)])
		if x.bodyRead = errors.Is(err, io.EOF); err != nil && !x.bodyRead {
			return nil, notReceived(err)
		}
		body = body[:len(body)+n]
		if err := charge(len(body)); err != nil {
			return nil, err
		}
	}
	return body, nil
}

func notReceived(err error) error {
	if errors.Is(err, os.ErrDeadlineExceeded) {
		return rpcerr.Invalid("body", "did not arrive within "+admission.ReceiveTimeout.String())
	}
	return rpcerr.Invalid("body", "ended before it was complete")
}

// send writes the headers and the body of the answer.
func (x *exchange) send() {
	header := x.w.Header()
	header["Content-Type"] = []string{x.contentType}
	header["Content-Length"] = []string{strconv.Itoa(len(x.body))}
	if x.version != 0 {
		header["Etag"] = []string{entityTag(x.version)}
	}
	x.w.WriteHeader(x.status)
	_ = x.writeBody() // fails only if the client is gone
}

// writeBody writes the body, and releases its charge.
func (x *exchange) writeBody() error {
	defer x.release()
	for part := range slices.Chunk(x.body, partBytes) {
		if _, err := x.w.Write(part); err != nil {
			return err
		}
		if x.charge != nil && len(part) == partBytes {
			x.charge.PartSent()
		}
	}
	return nil
}

func (x *exchange) release() {
	if x.charge != nil {
		x.charge.Release()
	}
	x.body, x.charge = nil, nil
}

// fail answers with an error.
func (x *exchange) fail(err error) { x.failWith(rpcerr.HTTPStatus(err), err) }

func (x *exchange) failWith(httpStatus int, err error) { x.sendFailure(newFailure(httpStatus, err)) }

// failure is an encoded error. It is immutable.
type failure struct {
	err        error
	status     int
	retryAfter string // in seconds; empty: none
	body       []byte
}

func newFailure(httpStatus int, err error) *failure {
	f := &failure{err: err, status: httpStatus, body: encodeError(err)}
	if pause := rpcerr.PauseOf(rpcerr.Decode(err)); pause > 0 || httpStatus == http.StatusTooManyRequests {
		f.retryAfter = strconv.Itoa(max(1, int((pause+time.Second-1)/time.Second)))
	}
	return f
}

func (x *exchange) sendFailure(f *failure) {
	header := x.w.Header()
	if x.callID != 0 {
		header.Set(callHeader, x.callID.String())
	}
	if f.retryAfter != "" {
		header.Set("Retry-After", f.retryAfter)
	}
	if status.Code(f.err) == codes.Unauthenticated {
		header.Set("WWW-Authenticate", "Bearer")
	}
	// net/http would read the rest of the body before it answers, and admission reads slowly from unknown callers.
	// HTTP/2 ends only the stream, and other pages may share its connection.
	closes := x.r.ProtoMajor == 1 || x.r.Context().Value(connectionKey{}).(*admission.Connection).Anonymous()
	if closes && !x.bodyRead && (x.r.ContentLength < 0 || x.r.ContentLength > skipBytesMax) {
		header.Set("Connection", "close")
	}
	x.status, x.contentType, x.version, x.body = f.status, jsonType, 0, x.withCallID(f.body)
	x.send()
}

// withCallID adds the field callId to a result of encodeError. It does not change that, because refusals share it.
func (x *exchange) withCallID(encoded []byte) []byte {
	if x.callID == 0 {
		return encoded
	}
	end := bytes.LastIndexByte(encoded, '}')
	return slices.Concat(encoded[:end], []byte(`,"callId":"`+x.callID.String()+`"`), encoded[end:])
}

// encodeError returns an error as one line of JSON.
func encodeError(err error) []byte {
	s := status.Convert(rpcerr.Encode(err))
	out := struct {
		Code    string          `json:"code"`
		Message string          `json:"message"`
		Detail  json.RawMessage `json:"detail,omitempty"`
	}{Code: s.Code().String(), Message: s.Message()}
	if typed, ok := rpcerr.Decode(s.Err()).(rpcerr.Error); ok {
		out.Detail, _ = marshalMessage(typed.Detail()) // cannot fail: it was decoded from protobuf
	}
	line, _ := marshalLine(out) // strings and valid JSON cannot fail
	return line
}
