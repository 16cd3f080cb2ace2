package otlp

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"encoding/pem"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/vipkv/vipkv/proto/callinfo"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// exportOne exports a call to a collector that is not started yet, with the process's variables. It returns the request's body
// and the log.
func exportOne(t *testing.T, parent callinfo.TraceParent, start func(*httptest.Server), answer http.HandlerFunc) (body []byte, log string) {
	t.Helper()
	ctx, stop := context.WithTimeout(t.Context(), 20*time.Second)
	defer stop()
	var got atomic.Pointer[[]byte]
	collector := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		got.Store(&body)
		answer(w, r)
		stop()
	}))
	start(collector)
	defer collector.Close()
	var lines bytes.Buffer
	e, err := New(Config{Endpoint: collector.URL + "?key=secret-of-query", Getenv: os.Getenv,
		Logger: slog.New(slog.NewTextHandler(&lines, nil)), Registerer: prometheus.NewRegistry()})
	if err != nil {
		t.Fatal(err)
	}
	e.Export(parent, &vipkvpb.TimedCall{})
	if err := e.Run(ctx); err != nil || got.Load() == nil {
		t.Fatalf("no span has arrived: %v\n%s", err, &lines)
	}
	return *got.Load(), lines.String()
}

// The SDK writes to the process's standard error, so the test runs in a child.
func TestNoSecretIsLogged(t *testing.T) {
	const variable = "OTEL_EXPORTER_OTLP_HEADERS"
	const headers = "Authorization: Bearer secret-1,Authorization: Basic secret-2==,a=secret-3%,b=secret%0A4,Key=Bearer%20secret-five"
	if os.Getenv(variable) != headers {
		child := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
		child.Env = append(os.Environ(), variable+"="+headers, "OTEL_EXPORTER_OTLP_ENDPOINT=http://u:secret-6@%", "OTEL_EXPORTER_OTLP_CLIENT_KEY=secret-7")
		if out, err := child.CombinedOutput(); err != nil || bytes.Contains(out, []byte("secret")) {
			t.Errorf("%v: %s", err, out)
		}
		return
	}
	_, log := exportOne(t, sampled, func(s *httptest.Server) { s.StartTLS(); trust(t, s) }, func(w http.ResponseWriter, r *http.Request) {
		http.Error(w, "unknown: "+r.Header.Get("Key")+" "+r.URL.RawQuery, http.StatusUnauthorized)
	})
	if strings.Contains(log, "secret") || strings.Count(log, variable) != 4 || !strings.Contains(log, "unknown: Bearer [hidden] key=[hidden]") ||
		!strings.Contains(log, "OTEL_EXPORTER_OTLP_ENDPOINT") || !strings.Contains(log, "OTEL_EXPORTER_OTLP_CLIENT_KEY") {
		t.Error(log)
	}
}

func setFile(t *testing.T, variable, kind string, der []byte) {
	path := filepath.Join(t.TempDir(), "pem")
	if err := os.WriteFile(path, pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Setenv(variable, path)
}

func trust(t *testing.T, s *httptest.Server) {
	setFile(t, "OTEL_EXPORTER_OTLP_CERTIFICATE", "CERTIFICATE", s.Certificate().Raw)
}

func TestCollectorWithAPrivateAuthorityAndClientCertificates(t *testing.T) {
	_, log := exportOne(t, sampled, func(s *httptest.Server) {
		s.TLS = &tls.Config{ClientAuth: tls.RequireAnyClientCert}
		s.StartTLS()
		trust(t, s)
		key, err := x509.MarshalPKCS8PrivateKey(s.TLS.Certificates[0].PrivateKey)
		if err != nil {
			t.Fatal(err)
		}
		setFile(t, "OTEL_EXPORTER_OTLP_TRACES_CLIENT_CERTIFICATE", "CERTIFICATE", s.Certificate().Raw)
		setFile(t, "OTEL_EXPORTER_OTLP_TRACES_CLIENT_KEY", "PRIVATE KEY", key)
	}, func(http.ResponseWriter, *http.Request) {})
	if strings.Contains(log, "variable") {
		t.Error(log)
	}
}

func TestUnknownFlagsKeepTheTrace(t *testing.T) {
	body, _ := exportOne(t, "00-"+traceID+"-"+parentID+"-f9", (*httptest.Server).Start, func(http.ResponseWriter, *http.Request) {})
	if text := hex.EncodeToString(body); !strings.Contains(text, traceID) || !strings.Contains(text, parentID) {
		t.Errorf("the span belongs to another trace: %s", text)
	}
}

func FuzzHeaders(f *testing.F) {
	f.Add("a=b,Authorization: c,d=%")
	f.Fuzz(func(t *testing.T, list string) {
		for name, value := range (environment{func(string) string { return list }, slog.New(slog.DiscardHandler)}).headers() {
			if name == "" || strings.ContainsAny(name+value, "\r\n\x00") {
				t.Errorf("%q: %q", name, value)
			}
		}
	})
}
