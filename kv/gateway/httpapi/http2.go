package httpapi

import (
	"errors"
	"net/http"
	"time"

	"github.com/vipkv/vipkv/kv/gateway/admission"
)

// A connection of HTTP/2 may carry the requests of many pages, and each can stop reading by itself. This file bounds what such
// a stream holds, and ends it without harm to the others.

// streamStallTimeout ends a stream that is not read, before admission would close its whole connection.
const streamStallTimeout = admission.StallTimeout * 3 / 4

var errUnread = errors.New("too many of the caller's answers are unread")

func http2Config() *http.HTTP2Config {
	return &http.HTTP2Config{MaxConcurrentStreams: admission.ConnectionCallsMax, MaxReadFrameSize: 16 << 10,
		MaxReceiveBufferPerStream: 256 << 10, MaxReceiveBufferPerConnection: 1 << 20}
}

// streamWriter writes the answer on a stream of HTTP/2.
type streamWriter struct {
	http.ResponseWriter
	from *admission.Connection
}

// boundStreams gives next a streamWriter for each request of HTTP/2.
func boundStreams(next http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if r.ProtoMajor == 2 {
			w = streamWriter{w, r.Context().Value(connectionKey{}).(*admission.Connection)}
		}
		next(w, r)
	}
}

// Write implements io.Writer. It returns when the bytes have left the stream, or resets the stream.
func (w streamWriter) Write(b []byte) (n int, err error) {
	stream := http.NewResponseController(w.ResponseWriter)
	release, ok := w.from.HoldStream()
	if !ok {
		return 0, errors.Join(errUnread, stream.SetWriteDeadline(time.Unix(1, 0)))
	}
	defer release()
	if err := stream.SetWriteDeadline(time.Now().Add(streamStallTimeout)); err != nil {
		return 0, err
	}
	n, err = w.ResponseWriter.Write(b)
	return n, errors.Join(err, stream.Flush(), stream.SetWriteDeadline(time.Time{}))
}

// Unwrap is for http.ResponseController.
func (w streamWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }
