package pipe

import (
	"context"
	"unicode/utf8"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/proto/callinfo"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// authorizationBytesMax bounds the credential of a call on a shared pipe.
const authorizationBytesMax = 8 << 10

// canShare reports whether a call with this credential may use a shared pipe. The others would end the pipe.
func canShare(credential string) bool {
	return len(credential) <= authorizationBytesMax && utf8.ValidString(credential)
}

// openShared starts to open a shared pipe, if the connection needs one and has none. The server must have just accepted
// the credential. Otherwise one tenant's calls with a revoked credential could keep the pipe from opening for all.
func (c *Conn) openShared(credential string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if old := c.shared.Load(); !c.mu.crowded || c.mu.closed || old != nil && !old.needsReplacement() {
		return
	}
	p := newClientPipe()
	p.shared, p.responseMax, p.advice = true, c.responseMax, &c.advice
	c.shared.Store(p)
	c.running.Go(func() { p.run(c.ClientConn, credential) })
}

// Share implements vipkvpb.PipeServer.
func (s *Server) Share(stream vipkvpb.Pipe_ShareServer) error {
	if s.peers {
		return status.Error(codes.Unimplemented, "nodes use no shared pipes")
	}
	// Without the pipe's headers, no handler can mistake the pipe's credential for that of a call (I4).
	return s.serve(metadata.NewIncomingContext(stream.Context(), nil), stream, true)
}

// checkHeaders returns an error if the credential or the Info of a call violates the protocol.
func (p *serverPipe) checkHeaders(c *vipkvpb.Call) error {
	switch {
	case !p.shared && c.Authorization != "":
		return status.Errorf(codes.InvalidArgument, "call %d has its own credential, which needs a pipe from Share", c.Id)
	case len(c.Authorization) > authorizationBytesMax:
		return status.Errorf(codes.InvalidArgument, "the credential of call %d has more than %d bytes",
			c.Id, authorizationBytesMax)
	case max(len(c.Attempt), len(c.Traceparent)) > callinfo.TextBytesMax:
		return status.Errorf(codes.InvalidArgument, "the attempt or traceparent of call %d has more than %d bytes", c.Id, callinfo.TextBytesMax)
	}
	return nil
}

type retirementKey struct{}

// WithRetirement returns a context for the stream of a pipe. The server calls retired after each message that it has
// received, on the same goroutine. When the result is true, the server asks the client to close the pipe.
func WithRetirement(ctx context.Context, retired func() bool) context.Context {
	return context.WithValue(ctx, retirementKey{}, retired)
}
