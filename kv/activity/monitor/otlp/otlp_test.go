package otlp

import (
	"encoding/hex"
	"encoding/json"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

const (
	traceID  = "4bf92f3577b34da6a3ce929d0e0e4736"
	parentID = "00f067aa0ba902b7"
	sampled  = "00-" + traceID + "-" + parentID + "-01"
)

func exporterFor(t *testing.T, collector http.HandlerFunc) *Exporter {
	t.Helper()
	server := httptest.NewServer(collector)
	t.Cleanup(server.Close)
	e, err := New(Config{Endpoint: server.URL, Node: 2, Version: "test", Logger: slog.New(slog.DiscardHandler),
		Registerer: prometheus.NewRegistry()})
	if err != nil {
		t.Fatal(err)
	}
	return e
}

func TestSendsTenSampledCalls(t *testing.T) {
	got := make(chan []span, 1)
	e := exporterFor(t, func(_ http.ResponseWriter, r *http.Request) {
		var body struct {
			ResourceSpans []struct{ ScopeSpans []struct{ Spans []span } }
		}
		if err := json.NewDecoder(r.Body).Decode(&body); err != nil || r.URL.Path != "/v1/traces" ||
			r.Header.Get("Content-Type") != "application/json" {
			t.Errorf("%s: %v", r.URL, err)
		}
		got <- body.ResourceSpans[0].ScopeSpans[0].Spans
	})
	call := &vipkvpb.TimedCall{Operation: "KV/Put", Code: "OK", TotalUs: 900,
		Phases: []*vipkvpb.CallPhase{{Name: "latch", Us: 200}, {Name: "replicate", Us: 700}}}
	for _, header := range []string{"", "x", sampled[:54] + "0", sampled + "-x", "ff" + sampled[2:], strings.ToUpper(sampled),
		"00-" + strings.Repeat("0", 32) + "-" + parentID + "-01"} {
		if e.Export(header, call); len(e.waiting) > 0 {
			t.Fatalf("a call with traceparent %q is exported", header)
		}
	}
	for range 50 {
		e.Export(sampled, call)
	}
	go func() { _ = e.Run(t.Context()) }()
	spans := <-got
	if len(spans) != 3*callsMax {
		t.Fatalf("%d spans", len(spans))
	}
	root, last := spans[0], spans[2]
	if root.TraceID != traceID || root.ParentSpanID != parentID || root.End-root.Start != 900_000 ||
		last.Name != "replicate" || last.ParentSpanID != root.SpanID || last.End != root.End {
		t.Errorf("%+v", spans[:3])
	}
}

func TestFollowsNoRedirect(t *testing.T) {
	var requests atomic.Int32
	e := exporterFor(t, func(w http.ResponseWriter, r *http.Request) {
		requests.Add(1)
		http.Redirect(w, r, "/elsewhere", http.StatusTemporaryRedirect)
	})
	if err := e.send(t.Context(), nil); err == nil || requests.Load() != 1 {
		t.Errorf("%d requests, %v", requests.Load(), err)
	}
}

func TestParseEndpoint(t *testing.T) {
	for text, want := range map[string]string{
		"http://c:4318": "http://c:4318/v1/traces", "https://c/": "https://c/v1/traces", "http://c/in": "http://c/in",
		"": "", "c:4318": "", "http://": "", "http://:4318": "", "grpc://c": "", "http://user:password@c": "",
	} {
		if got, err := ParseEndpoint(text); got != want || (err != nil) != (want == "") {
			t.Errorf("%q: %q, %v", text, got, err)
		}
	}
}

func FuzzParseParent(f *testing.F) {
	f.Add(sampled)
	f.Fuzz(func(t *testing.T, header string) {
		if trace, parent, ok := parseParent(header); ok {
			if ids, err := hex.DecodeString(trace + parent); err != nil || len(ids) != 24 {
				t.Errorf("%q was accepted", header)
			}
		}
	})
}
