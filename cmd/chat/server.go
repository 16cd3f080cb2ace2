package main

import (
	"embed"
	"encoding/json"
	"errors"
	"io/fs"
	"log/slog"
	"net/http"
	"regexp"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/vipkv/vipkv/proto/rpcerr"
)

//go:embed web
var web embed.FS

// requestBytesMax leaves room for the state of a user who has the largest inbox.
const requestBytesMax = 4 << 20

var localHost = regexp.MustCompile(`^(127\.0\.0\.1|localhost)(:\d+)?$`)

type server struct {
	tenants      map[string]rooms
	order        []string // of the tenants on the first page
	hasAssistant bool     // it has a command
	nodePID      int      // for the first page; may be 0
	log          *slog.Logger
}

func (s *server) handler() http.Handler {
	mux := http.NewServeMux()
	files, _ := fs.Sub(web, "web") // the name is valid
	mux.Handle("GET /", http.FileServerFS(files))
	mux.HandleFunc("GET /api/setup", func(w http.ResponseWriter, _ *http.Request) {
		reply(w, map[string]any{"tenants": s.order, "assistant": s.hasAssistant, "nodePid": s.nodePID})
	})
	mux.HandleFunc("POST /api/{tenant}/events", s.events)
	for name, a := range actions() {
		mux.HandleFunc("POST /api/{tenant}/"+name, func(w http.ResponseWriter, r *http.Request) { s.act(w, r, a) })
	}
	return http.NewCrossOriginProtection().Handler(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !localHost.MatchString(r.Host) { // another site may have pointed its name at this machine
			http.Error(w, "use 127.0.0.1 or localhost", http.StatusForbidden)
			return
		}
		w.Header().Set("Content-Security-Policy", "default-src 'self'; frame-ancestors 'none'")
		w.Header().Set("X-Content-Type-Options", "nosniff")
		mux.ServeHTTP(w, r)
	}))
}

func reply(w http.ResponseWriter, v any) {
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(v) // fails only if the browser is gone
}

// parse returns the tenant and the body of a request. If ok is false, it has answered with an error.
func (s *server) parse(w http.ResponseWriter, r *http.Request, needs fields) (tenant rooms, q request, ok bool) {
	if err := json.NewDecoder(http.MaxBytesReader(w, r.Body, requestBytesMax)).Decode(&q); err != nil {
		http.Error(w, "The request is malformed or too long.", http.StatusBadRequest)
	} else if problem := q.problem(needs); problem != "" {
		http.Error(w, problem, http.StatusBadRequest)
	} else if tenant, ok = s.tenants[r.PathValue("tenant")]; !ok {
		http.Error(w, "There is no such workspace.", http.StatusNotFound)
	}
	return tenant, q, ok
}

// act carries out a call of the page. After the status 503, the page repeats the call.
func (s *server) act(w http.ResponseWriter, r *http.Request, a action) {
	tenant, q, ok := s.parse(w, r, a.needs)
	if !ok {
		return
	}
	switch answer, err := a.do(r.Context(), tenant, q); {
	case err == nil:
		reply(w, answer)
	case r.Context().Err() != nil: // the browser is gone
	case rpcerr.RetryOf(err) != rpcerr.Final:
		s.log.Warn("the cluster did not answer", "path", r.URL.Path, "error", err)
		http.Error(w, "The cluster did not answer.", http.StatusServiceUnavailable)
	case is[*rpcerr.NotMemberError](err):
		http.Error(w, "You are not in this room.", http.StatusForbidden)
	case is[*rpcerr.NotSenderError](err):
		http.Error(w, "Only its author can change a message.", http.StatusForbidden)
	default:
		http.Error(w, err.Error(), http.StatusConflict)
	}
}

// events sends a page the changes of its user's rooms, and the receipts and typists of its open room, as lines of JSON.
// All share one response, because a browser makes only six connections to a server for all its windows.
func (s *server) events(w http.ResponseWriter, r *http.Request) {
	tenant, q, ok := s.parse(w, r, 0)
	if !ok {
		return
	}
	w.Header().Set("Content-Type", "application/x-ndjson")
	var mu sync.Mutex // guards w
	deliver := func(e event) error {
		mu.Lock()
		defer mu.Unlock()
		return errors.Join(json.NewEncoder(w).Encode(e), http.NewResponseController(w).Flush())
	}
	g, ctx := errgroup.WithContext(r.Context())
	g.Go(func() error { return tenant.followInbox(ctx, q.User, q.State, deliver) })
	g.Go(func() error { return keepOpen(ctx, deliver) })
	if validRoom.MatchString(q.Room) {
		g.Go(func() error { return tenant.followReceipts(ctx, q.User, q.Room, deliver) })
		g.Go(func() error { return tenant.followTyping(ctx, q.User, q.Room, deliver) })
	}
	if err := g.Wait(); r.Context().Err() == nil { // the page connects again
		s.log.Warn("the events of a page have ended", "error", err)
		if rpcerr.RetryOf(err) == rpcerr.Final {
			_ = deliver(event{Error: err.Error()}) // fails only if the browser is gone
		}
	}
}
