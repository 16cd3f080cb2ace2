package otlp

import (
	"context"
	"encoding/pem"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

const (
	traceID  = "4bf92f3577b34da6a3ce929d0e0e4736"
	parentID = "00f067aa0ba902b7"
	sampled  = "00-" + traceID + "-" + parentID + "-01"
)

func exporterFor(t *testing.T, endpoint string) *Exporter {
	t.Helper()
	e, err := New(Config{Endpoint: endpoint, Getenv: os.Getenv, Node: 2, Version: "test", Logger: slog.New(slog.DiscardHandler),
		Registerer: prometheus.NewRegistry()})
	if err != nil {
		t.Fatal(err)
	}
	return e
}

func TestEachTenantHasABudget(t *testing.T) {
	e, now := &Exporter{}, time.Now()
	for tenant := range uint32(30) {
		for i := range 50 {
			if want := i < tenantCallsMax && tenant < nodeCallsMax/tenantCallsMax; e.allow(tenant, now) != want {
				t.Fatalf("call %d of tenant %d: want %v", i, tenant, want)
			}
		}
	}
	if !e.allow(0, now.Add(time.Second)) {
		t.Error("the budget is not renewed")
	}
}

func TestBadCollector(t *testing.T) {
	for name, answer := range map[string]http.HandlerFunc{
		"redirects": http.RedirectHandler("/elsewhere", http.StatusTemporaryRedirect).ServeHTTP,
		"hangs":     func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx, stop := context.WithCancel(t.Context())
			defer stop()
			var requests atomic.Int32
			collector := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				_, _ = io.Copy(io.Discard, r.Body)
				requests.Add(1)
				stop()
				answer(w, r)
			}))
			defer collector.Close()
			e := exporterFor(t, collector.URL)
			e.Export(sampled, &vipkvpb.TimedCall{})
			if err := e.Run(ctx); err != nil || requests.Load() != 1 || !e.outcomes.DeleteLabelValues("failed") {
				t.Errorf("want one request, which counts as failed; got %d, %v", requests.Load(), err)
			}
		})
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

// The URL keeps its query, and a certificate that the environment names for other programs does not stop the node.
func TestEndpointIsUsedAsGiven(t *testing.T) {
	other, certificate := httptest.NewTLSServer(http.NotFoundHandler()), filepath.Join(t.TempDir(), "ca.crt")
	defer other.Close()
	if err := os.WriteFile(certificate, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: other.Certificate().Raw}), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Setenv("OTEL_EXPORTER_OTLP_CERTIFICATE", certificate)
	ctx, stop := context.WithTimeout(t.Context(), time.Minute)
	defer stop()
	var got atomic.Value
	collector := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		got.Store(r.RequestURI)
		stop()
	}))
	defer collector.Close()
	e := exporterFor(t, collector.URL+"/in?team=chat")
	e.Export(sampled, &vipkvpb.TimedCall{})
	if err := e.Run(ctx); err != nil || got.Load() != "/in?team=chat" {
		t.Errorf("the collector got %v; %v", got.Load(), err)
	}
}
