package main

import (
	"embed"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"net/http"
	"regexp"
	"slices"
	"strings"

	"github.com/vipkv/vipkv/proto/rpcerr"
)

//go:embed web
var web embed.FS

const textBytesMax = 16 << 10

var (
	validName = regexp.MustCompile(`^[\pL\pN][\pL\pM\pN _.-]{0,31}$`) // of a user or a room; it has no slash
	localHost = regexp.MustCompile(`^(127\.0\.0\.1|localhost)(:\d+)?$`)
)

type server struct {
	tenants      map[string]rooms
	hasAssistant bool
	log          *slog.Logger
}

// request is the body of each call of the page.
type request struct {
	message
	Room string `json:"room"`
	ID   string `json:"id"`
	Seq  uint32 `json:"seq"`
}

func (s *server) handler() http.Handler {
	mux := http.NewServeMux()
	files, _ := fs.Sub(web, "web") // the name is valid
	mux.Handle("GET /", http.FileServerFS(files))
	mux.HandleFunc("GET /api/setup", func(w http.ResponseWriter, _ *http.Request) {
		reply(w, map[string]any{"tenants": slices.Sorted(maps.Keys(s.tenants)), "assistant": s.hasAssistant})
	})
	mux.HandleFunc("GET /api/{tenant}/events", s.events)
	mux.HandleFunc("POST /api/{tenant}/{action}", s.act)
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

// problem returns what is wrong with a request, or "".
func (q request) problem(action string) string {
	switch writes := action == "send" || action == "edit"; {
	case !validName.MatchString(q.User), action != "rooms" && !validName.MatchString(q.Room):
		return "A name has up to 32 letters, digits, spaces, dots and dashes."
	case strings.EqualFold(q.User, assistantName):
		return "That name is taken."
	case writes && (strings.TrimSpace(q.Text) == "" || len(q.Text) > textBytesMax):
		return "A message must have some text, and at most 16 KiB."
	case action == "send" && (q.ID == "" || len(q.ID) > 64), action == "edit" && q.Seq == 0:
		return "The request does not say which message it means."
	}
	return ""
}

// act carries out a call of the page. Each can be repeated safely, which the page does after the status 503.
func (s *server) act(w http.ResponseWriter, r *http.Request) {
	var q request
	ctx, action := r.Context(), r.PathValue("action")
	tenant, found := s.tenants[r.PathValue("tenant")]
	err := json.NewDecoder(http.MaxBytesReader(w, r.Body, 8*textBytesMax)).Decode(&q)
	if err != nil {
		http.Error(w, "The request is malformed or too long.", http.StatusBadRequest)
		return
	} else if problem := q.problem(action); problem != "" {
		http.Error(w, problem, http.StatusBadRequest)
		return
	}
	var answer any
	switch {
	case !found:
		http.Error(w, "There is no such workspace.", http.StatusNotFound)
		return
	case action == "rooms":
		answer, err = tenant.list(ctx, q.User)
	case action == "history":
		answer, err = tenant.history(ctx, q.Room, uint64(q.Seq))
	case action == "create":
		err = tenant.create(ctx, q.Room, message{q.User, "I have opened #" + q.Room + "."})
	case action == "send":
		err = tenant.send(ctx, q.Room, q.ID, q.message)
	case action == "edit":
		err = tenant.edit(ctx, q.Room, uint64(q.Seq), q.message)
	case action == "read":
		err = tenant.markRead(ctx, q.User, q.Room, int64(q.Seq))
	default:
		http.NotFound(w, r)
		return
	}
	switch {
	case err == nil:
		reply(w, answer)
	case errors.Is(err, errNotYours):
		http.Error(w, err.Error(), http.StatusForbidden)
	case rpcerr.RetryOf(err) == rpcerr.Final:
		http.Error(w, err.Error(), http.StatusConflict)
	default:
		s.log.Warn("the cluster did not answer", "action", action, "error", err)
		http.Error(w, "The cluster did not answer.", http.StatusServiceUnavailable)
	}
}

// events sends a tenant's messages as server-sent events. The response begins once the watch has, so a page that loads
// the history after that misses nothing.
func (s *server) events(w http.ResponseWriter, r *http.Request) {
	tenant, found := s.tenants[r.PathValue("tenant")]
	if !found {
		http.NotFound(w, r)
		return
	}
	w.Header().Set("Content-Type", "text/event-stream")
	err := tenant.follow(r.Context(), func(messages []posted) error {
		line, err := json.Marshal(messages)
		if err == nil {
			_, err = fmt.Fprintf(w, "retry: 1000\ndata: %s\n\n", line)
		}
		return errors.Join(err, http.NewResponseController(w).Flush())
	})
	if r.Context().Err() == nil { // the browser connects again
		s.log.Warn("a watch has ended", "error", err)
	}
}
