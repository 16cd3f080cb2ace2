package httpapi

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"maps"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/docs"
	"github.com/vipkv/vipkv/kv/gateway"
	"github.com/vipkv/vipkv/kv/gateway/admission"
	"github.com/vipkv/vipkv/kv/gateway/handshake"
	"github.com/vipkv/vipkv/proto/callinfo"
	"github.com/vipkv/vipkv/proto/rpcerr"
)

const (
	// headerBytesMax has room for the longest key in percent-encoding, a credential, and the token of a watch.
	headerBytesMax = 32 << 10
	headerTimeout  = 10 * time.Second // also bounds the TLS handshake
	idleTimeout    = 5 * time.Minute
)

// Server is the HTTP server of the API.
type Server struct {
	services *gateway.Registrar
	paths    []path
	http     *http.Server
	conns    sync.WaitGroup
	// requests is read-locked by each request, because those of HTTP/2 outlive their connection. Serve locks it for good.
	requests sync.RWMutex
	stopping context.Context // ends when Stop is called
	lastShed atomic.Pointer[failure]
}

// path is the routes of one path, by HTTP method.
type path struct {
	pattern string // if it ends with a slash, the rest of the path is the name of a key or a stream
	routes  map[string]route
}

// New returns a server for the unary methods of the services. All services must be registered before Serve is called.
func New(services *gateway.Registrar, origins Origins, log *slog.Logger) *Server {
	stopping, stop := context.WithCancel(context.Background())
	s := &Server{services: services, stopping: stopping,
		paths: slices.Concat(keyPaths(), streamPaths(), conversationPaths(), watchPaths())}
	s.http = &http.Server{
		Handler: boundStreams(origins.allow(s.serve)), HTTP2: http2Config(),
		MaxHeaderBytes: headerBytesMax, ReadHeaderTimeout: headerTimeout,
		ReadTimeout: admission.ReceiveTimeout, IdleTimeout: idleTimeout,
		ErrorLog: slog.NewLogLogger(log.Handler(), slog.LevelDebug), // anybody can cause a failed handshake
		ConnContext: func(ctx context.Context, c net.Conn) context.Context {
			from, _ := admission.ConnectionOf(c.RemoteAddr())
			return context.WithValue(ctx, connectionKey{}, from)
		},
		ConnState: func(_ net.Conn, state http.ConnState) {
			switch state {
			case http.StateNew:
				s.conns.Add(1)
			case http.StateClosed:
				s.conns.Done()
			}
		},
	}
	s.http.RegisterOnShutdown(stop)
	return s
}

// connectionKey finds the *admission.Connection in the context of a request.
type connectionKey struct{}

// Serve serves until Stop is called, and returns when all connections have ended. l must come from
// admission.Control.Listen, and may be wrapped in TLS.
func (s *Server) Serve(l net.Listener) error {
	if err := s.http.Serve(l); !errors.Is(err, http.ErrServerClosed) {
		return err
	}
	s.conns.Wait()
	s.requests.Lock()
	return nil
}

// Stop ends all watches, waits at most limit for the other requests, and closes the connections.
func (s *Server) Stop(limit time.Duration) {
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	if s.http.Shutdown(ctx) != nil {
		_ = s.http.Close() // fails only for the listener, which is closed already
	}
}

func (s *Server) serve(w http.ResponseWriter, r *http.Request) {
	if !s.requests.TryRLock() {
		return // its connection has ended
	}
	defer s.requests.RUnlock()
	header := w.Header()
	header["X-Content-Type-Options"] = []string{"nosniff"} // I3
	header["Cache-Control"] = []string{"no-store"}
	x := &exchange{w: w, r: r, status: http.StatusOK, contentType: jsonType}
	routes := s.find(x)
	method := r.Method
	if method == http.MethodHead && !routes[http.MethodGet].watches {
		method = http.MethodGet
	}
	var found bool
	switch x.route, found = routes[method]; {
	case r.URL.Path == "/openapi.json" && (r.Method == http.MethodGet || r.Method == http.MethodHead):
		header.Set("Content-Type", jsonType)
		http.ServeContent(w, r, "", time.Time{}, strings.NewReader(docs.OpenAPI))
	case routes == nil:
		x.failWith(http.StatusNotFound, status.Error(codes.Unimplemented, "there is no such route; "+
			"the routes are /v1/keys, /v1/streams, /v1/watch, /v1/inbox, /v1/messages/NAME, /v1/members/NAME, /v1/cursors/NAME, "+
			"/v1/states/NAME, /v1/notices/NAME, "+
			"/v1/annotations/NAME, and unary methods such as /vipkv.v1.KV/Get; see /openapi.json"))
	case !found:
		allowed := strings.Join(slices.Sorted(maps.Keys(routes)), ", ")
		header.Set("Allow", allowed)
		x.failWith(http.StatusMethodNotAllowed, status.Error(codes.Unimplemented, "this path takes only "+allowed))
	case x.route.watches:
		s.watch(x)
	case s.shed(x):
	default:
		err := s.call(r.Context(), x)
		if r.ProtoMajor == 1 && r.Context().Err() != nil {
			report := handshake.CallGivenUp
			if (admission.Call{Method: x.route.method}).EndsByHangingUp() {
				report = handshake.PollGivenUp
			}
			report(r.Context().Value(connectionKey{}).(*admission.Connection).Conn)
		}
		if err != nil {
			x.sendFailure(s.failureOf(err))
			return
		}
		x.send()
	}
}

// shed refuses a request for which an overloaded node has no room, and reports whether it has.
func (s *Server) shed(x *exchange) bool {
	err := s.services.RefuseEarly(func() admission.Call { return x.admissionCall(x.r.Context()) })
	if err != nil {
		x.sendFailure(s.failureOf(err))
	}
	return err != nil
}

// failureOf encodes the error of a call. Shed calls are many and share their error, so its encoding is kept.
func (s *Server) failureOf(err error) *failure {
	if last := s.lastShed.Load(); last != nil && last.err == err {
		return last
	}
	f := newFailure(rpcerr.HTTPStatus(err), err)
	if rpcerr.IsOverloaded(rpcerr.Decode(err)) {
		s.lastShed.Store(f)
	}
	return f
}

// find returns the routes of the request's path, or nil, and sets x.name. It does not clean the path as a ServeMux
// would, because a//b and a/b are different keys.
func (s *Server) find(x *exchange) map[string]route {
	decoded := x.r.URL.Path
	sent := cmp.Or(x.r.URL.RawPath, decoded)
	for _, p := range s.paths {
		if sent == p.pattern || strings.HasSuffix(p.pattern, "/") && strings.HasPrefix(sent, p.pattern) {
			x.name = decoded[len(p.pattern):]
			return p.routes
		}
	}
	if s.services.Has(sent) {
		return map[string]route{http.MethodPost: methodRoute(sent)}
	}
	return nil
}

// call carries out the method of x's route. If it succeeds, x holds a charged answer, which must be written.
func (s *Server) call(ctx context.Context, x *exchange) error {
	if x.route.prepare != nil {
		if err := x.route.prepare(s, ctx, x); err != nil {
			return err
		}
	}
	err := s.services.Call(ctx, x.admissionCall(ctx), x)
	if err != nil {
		x.release()
	}
	return err
}

// admissionCall describes a call of the method of x's route.
func (x *exchange) admissionCall(ctx context.Context) admission.Call {
	call := admission.Call{Method: x.route.method, From: ctx.Value(connectionKey{}).(*admission.Connection), HidesDeadline: true}
	if v := x.r.Header["Authorization"]; len(v) == 1 {
		if scheme, credential, _ := strings.Cut(v[0], " "); strings.EqualFold(scheme, "Bearer") {
			call.Credential = strings.TrimSpace(credential)
		}
	}
	call.Describe(x.r.Header.Get(callHeader), x.r.Header.Get("Traceparent"))
	x.callID = cmp.Or(call.Attempt.ID, x.callID, callinfo.NewID(nil))
	call.Attempt.ID = x.callID
	return call
}
