package node

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
)

// httpServer serves /metrics, /healthz (alive passes), /readyz (ready passes) and /votez (reliable passes too).
func httpServer(r *prometheus.Registry, alive, ready, reliable func() error) *http.Server {
	mux := http.NewServeMux()
	mux.Handle("GET /metrics", promhttp.HandlerFor(r, promhttp.HandlerOpts{}))
	mux.HandleFunc("GET /healthz", func(w http.ResponseWriter, _ *http.Request) {
		writeHealth(w, alive())
	})
	mux.HandleFunc("GET /readyz", func(w http.ResponseWriter, _ *http.Request) {
		writeHealth(w, ready())
	})
	mux.HandleFunc("GET /votez", func(w http.ResponseWriter, _ *http.Request) {
		err := ready()
		if err == nil {
			err = reliable()
		}
		writeHealth(w, err)
	})
	mux.HandleFunc("/v1/", func(w http.ResponseWriter, _ *http.Request) {
		http.Error(w, "this port serves only /metrics, /healthz, /readyz and /votez; the HTTP/JSON API is on the port of --listen-api",
			http.StatusNotFound)
	})
	s := &http.Server{Handler: mux, ReadHeaderTimeout: 5 * time.Second, MaxHeaderBytes: 16 << 10}
	// Keep-alives are off. At its limit the listener evicts the oldest connections first, so a long-lived connection
	// could be closed during a request.
	s.SetKeepAlivesEnabled(false)
	return s
}

func writeHealth(w http.ResponseWriter, err error) {
	w.Header().Set("Content-Type", "application/json")
	body := map[string]string{"status": "ok"}
	if err != nil {
		w.WriteHeader(http.StatusServiceUnavailable)
		body = map[string]string{"status": "unavailable", "reason": err.Error()}
	}
	_ = json.NewEncoder(w).Encode(body) // fails only if the client is gone
}

// httpConnectionsMax bounds the connections to the HTTP port: each takes a file descriptor, and enough descriptors must
// remain for the store. A portListener evicts only unauthenticated connections. HTTP connections never authenticate, so
// at the limit a new one always evicts an old one (see portListener.admit).
const httpConnectionsMax = 128

// startHTTP serves metrics and health even before the node is a member, so that operators can see why the node is
// waiting. The returned function stops the server.
func (n *Node) startHTTP() (stop func()) {
	s := httpServer(n.metrics, n.alive, n.ready, func() error { return n.member.Reliable() }) // a ready node has its member
	l := newPortListener(n.httpListener, httpConnectionsMax)
	l.open()
	ended := make(chan struct{})
	go func() { // ends when stop closes the server
		defer close(ended)
		if err := s.Serve(l); !errors.Is(err, http.ErrServerClosed) {
			n.fail(fmt.Errorf("serve HTTP: %w", err))
		}
	}()
	return func() {
		_ = s.Close() // no request is worth waiting for
		<-ended
	}
}

// ready returns nil if the node serves clients, and otherwise the reason.
func (n *Node) ready() error {
	if why := n.waitReason.Load(); why != nil {
		return errors.New(*why)
	}
	if !n.serving.Load() {
		return errors.New("the node is starting")
	}
	if s := n.stall(); s != nil && !s.LeaderOnly {
		return s
	}
	if !n.cfg.Plaintext && n.certificate.current() == nil {
		return errors.New("the node has no certificate for clients yet")
	}
	return n.member.Ready()
}
