// Package console serves the web console: pages that show a cluster to its operators and a tenant's data to that
// tenant, and change nothing.
//
// The console is a client of the public API, and runs on its user's machine. So nodes need no sign-in, and
// browsers need not trust the cluster's authority. Each page is a list of widgets (widgets.go), which the scripts in
// web/ fetch as JSON and draw. They set all text as text, never as markup. All browsers share one cache of the
// cluster's answers (cache.go), so a second tab costs the nodes nothing, and a console without a tab costs nothing. Values
// are never cached: each page reads them with the tenant's credential, so the cluster decides what it shows.
//
// The console listens on loopback only, where other users of the machine and foreign web pages can reach it. So each
// path begins with a secret, and a request that names a foreign host is refused.
package console

import (
	"context"
	"crypto/rand"
	"crypto/subtle"
	"embed"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"github.com/vipkv/vipkv/kv/backup/archive"
	"github.com/vipkv/vipkv/kv/client"
)

//go:embed web
var web embed.FS

// ErrNotLoopback refuses an address that other machines could reach.
var ErrNotLoopback = errors.New("the console has no TLS, so it listens on loopback only")

// Config configures a Console.
type Config struct {
	// Client has an operator's credential, for the pages of the cluster, or a tenant's, for those of its data. Required.
	Client *client.Client
	// OfTenant says that Client is known to have a tenant's credential. Otherwise the console finds out with an operator's
	// call, and the audit log records a refusal.
	OfTenant bool
	// Data, if set, has a tenant's credential, and adds the pages of that tenant's data to an operator's.
	Data *client.Client
	// Backups, if set, is read for recovery windows. So is each job's directory that exists on this machine.
	Backups *archive.Archive
	// Listen is an address on loopback. Default: a free port of 127.0.0.1.
	Listen string
	// StartNode, if set, returns how a node that is down is started, in place of the advice for systemd.
	StartNode func(node uint64) (remedy, command string)
}

// Console is a web server. New binds its port, and Run serves it.
type Console struct {
	listener   net.Listener
	source     *source
	secret     string
	ticket     string // see TicketURL
	ticketUsed atomic.Bool
	uid        int // of the user who may use the ticket
}

// New returns a console that listens. The caller must call Run.
func New(cfg Config) (*Console, error) {
	if cfg.Listen == "" {
		cfg.Listen = "127.0.0.1:0"
	}
	if _, _, err := net.SplitHostPort(cfg.Listen); err != nil {
		return nil, err
	}
	if !isLoopback(cfg.Listen) {
		return nil, fmt.Errorf("listen on %s: %w", cfg.Listen, ErrNotLoopback)
	}
	listener, err := net.Listen("tcp", cfg.Listen)
	if err != nil {
		return nil, err
	}
	return &Console{listener: listener, source: newSource(cfg), secret: rand.Text(), ticket: rand.Text(), uid: os.Getuid()}, nil
}

// isLoopback reports whether a host, with or without a port, is this machine by its name alone.
func isLoopback(address string) bool {
	host := (&url.URL{Host: address}).Hostname()
	ip, err := netip.ParseAddr(host)
	return host == "localhost" || err == nil && ip.IsLoopback()
}

// URL returns the console's link. Whoever has it, and can reach the port, sees all pages until the console ends.
func (c *Console) URL() string { return fmt.Sprintf("http://%s/%s/", c.listener.Addr(), c.secret) }

// TicketURL returns a link that leads to URL once. It is for a browser's command line, which other users can read.
// They can be quicker than the browser, so on Linux it works only for the user who runs the console.
func (c *Console) TicketURL() string {
	return fmt.Sprintf("http://%s/%s/", c.listener.Addr(), c.ticket)
}

// Run serves until ctx ends, and closes the port.
func (c *Console) Run(ctx context.Context) error {
	server := &http.Server{Handler: http.HandlerFunc(c.serve), ReadHeaderTimeout: 10 * time.Second,
		WriteTimeout: time.Minute, IdleTimeout: time.Minute, MaxHeaderBytes: 64 << 10}
	defer context.AfterFunc(ctx, func() { _ = server.Close() })()
	if err := server.Serve(c.listener); !errors.Is(err, http.ErrServerClosed) {
		return fmt.Errorf("serve the console: %w", err)
	}
	return nil
}

func (c *Console) serve(w http.ResponseWriter, r *http.Request) {
	h := w.Header()
	h.Set("Content-Security-Policy", "default-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'")
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Referrer-Policy", "no-referrer")
	h.Set("Cache-Control", "no-store")
	first, path, hasSlash := strings.Cut(strings.TrimPrefix(r.URL.Path, "/"), "/")
	is := func(secret string) bool { return subtle.ConstantTimeCompare([]byte(first), []byte(secret)) == 1 }
	switch {
	case !isLoopback(r.Host):
		http.Error(w, "The console answers only as localhost or 127.0.0.1.", http.StatusMisdirectedRequest)
	case r.Method != http.MethodGet && r.Method != http.MethodHead:
		h.Set("Allow", "GET, HEAD")
		http.Error(w, "The console changes nothing.", http.StatusMethodNotAllowed)
	case is(c.ticket) && comesFrom(c.uid, r) && !c.ticketUsed.Swap(true), is(c.secret) && !hasSlash:
		http.Redirect(w, r, "/"+c.secret+"/", http.StatusSeeOther)
	case !is(c.secret):
		http.Error(w, "Open the link that vipkv console or vipkv demo has printed. Each start makes a new one.",
			http.StatusForbidden)
	case strings.HasPrefix(path, "pages/"):
		c.servePage(w, r, strings.TrimPrefix(path, "pages/"))
	case path == "":
		http.ServeFileFS(w, r, web, "web/index.html")
	default:
		http.ServeFileFS(w, r, web, "web/"+path)
	}
}

// servePage answers with a page's widgets. A failure of the cluster is part of the page, and no failure of the request.
func (c *Console) servePage(w http.ResponseWriter, r *http.Request, name string) {
	p, ok := c.source.page(r.Context(), name, r.URL.Query())
	if !ok {
		http.Error(w, "The console has no such page.", http.StatusNotFound)
		return
	}
	body, err := json.Marshal(p)
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	_, _ = w.Write(escapeTexts(body)) // fails only if the browser has left
}
