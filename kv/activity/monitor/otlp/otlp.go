// Package otlp sends the phases of traced calls to a collector, with OpenTelemetry's SDK and OTLP over HTTP. It connects
// only to the endpoint that it is given: it has no default, follows no redirect and uses no proxy. Export is best
// effort and never delays a call.
package otlp

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/go-logr/logr"
	"github.com/prometheus/client_golang/prometheus"
	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracehttp"
	"go.opentelemetry.io/otel/sdk/resource"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/trace"

	"github.com/vipkv/vipkv/proto/callinfo"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

const (
	// Clients decide which calls are sampled. So the calls of a second are bounded, for each tenant and for the node.
	tenantCallsMax = 10
	nodeCallsMax   = 200
	sendTimeout    = 5 * time.Second // for a batch, with its retries
	flushTimeout   = time.Second     // when the node stops
)

// ParseEndpoint checks a collector's URL. To one without a path, it adds the standard path /v1/traces.
func ParseEndpoint(text string) (string, error) {
	u, err := url.Parse(text)
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Hostname() == "" {
		return "", errors.New("must be the URL of a collector's OTLP/HTTP port, such as http://collector:4318")
	}
	if u.User != nil {
		return "", errors.New("must not contain a user name or password")
	}
	if strings.Trim(u.Path, "/") == "" {
		u.Path = "/v1/traces"
	}
	return u.String(), nil
}

// Config configures an Exporter. All fields but Getenv are required.
type Config struct {
	Endpoint   string                   // see ParseEndpoint
	Getenv     func(name string) string // for OpenTelemetry's variables
	Node       uint64
	Version    string // of the build
	Logger     *slog.Logger
	Registerer prometheus.Registerer
}

// Exporter queues traced calls and sends them.
type Exporter struct {
	cfg      Config
	client   *http.Client
	headers  map[string]string
	redactor *strings.Replacer // for the texts of errors
	waiting  chan tracedCall   // calls that find it full are dropped
	outcomes *prometheus.CounterVec

	mu struct {
		sync.Mutex
		since    time.Time // the start of the second that the others count
		calls    int
		byTenant map[uint32]int
	}
}

// New returns an exporter. It fails if the endpoint is not valid.
func New(cfg Config) (_ *Exporter, err error) {
	if cfg.Endpoint, err = ParseEndpoint(cfg.Endpoint); err != nil {
		return nil, fmt.Errorf("the OTLP endpoint %w", err)
	}
	target, _, _ := strings.Cut(cfg.Endpoint, "#")
	_, query, _ := strings.Cut(target, "?")
	env, transport := environment{cfg.Getenv, cfg.Logger}, &queryTransport{query: query}
	if env.get == nil {
		env.get = func(string) string { return "" }
	}
	env.warnOfUnused()
	if strings.HasPrefix(cfg.Endpoint, "https:") {
		transport.TLSClientConfig, transport.ForceAttemptHTTP2 = env.tlsConfig(), true
	}
	headers := env.headers()
	e := &Exporter{cfg: cfg, headers: headers, redactor: newRedactor(headers, query), waiting: make(chan tracedCall, nodeCallsMax),
		client: &http.Client{Transport: transport, Timeout: sendTimeout,
			CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }},
		outcomes: prometheus.NewCounterVec(prometheus.CounterOpts{Name: "vipkv_otlp_calls_total",
			Help: "Sampled calls for the OpenTelemetry collector, by outcome: sent, failed or dropped."}, []string{"outcome"})}
	cfg.Registerer.MustRegister(e.outcomes)
	return e, nil
}

// Export queues a sampled call that has just ended.
func (e *Exporter) Export(parent callinfo.TraceParent, call *vipkvpb.TimedCall) {
	if now := time.Now(); e.allow(call.TenantId, now) {
		select {
		case e.waiting <- tracedCall{call, parent, now}:
			return
		default:
		}
	}
	e.outcomes.WithLabelValues("dropped").Inc()
}

func (e *Exporter) allow(tenant uint32, now time.Time) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	if now.Sub(e.mu.since) >= time.Second {
		e.mu.since, e.mu.calls, e.mu.byTenant = now, 0, map[uint32]int{}
	}
	if e.mu.calls >= nodeCallsMax || e.mu.byTenant[tenant] >= tenantCallsMax {
		return false
	}
	e.mu.calls++
	e.mu.byTenant[tenant]++
	return true
}

// Run sends the queued calls until ctx ends.
func (e *Exporter) Run(ctx context.Context) error {
	defer e.client.CloseIdleConnections()
	lasting := context.WithoutCancel(ctx)
	otel.SetLogger(logr.Discard()) // the SDK reads the variables too, and would print a malformed one with its secret
	sender, err := otlptracehttp.New(lasting, otlptracehttp.WithEndpointURL(e.cfg.Endpoint), otlptracehttp.WithHTTPClient(e.client),
		otlptracehttp.WithHeaders(e.headers),
		otlptracehttp.WithTLSClientConfig(nil), // with an http endpoint, a certificate from the environment would fail the start
		otlptracehttp.WithRetry(otlptracehttp.RetryConfig{Enabled: true, InitialInterval: time.Second, MaxInterval: sendTimeout,
			MaxElapsedTime: sendTimeout}))
	if err != nil {
		return fmt.Errorf("start the OTLP exporter: %w", err)
	}
	// A collector that hangs must not delay the node's stop. Shutdown cancels the requests in progress, and all later ones.
	context.AfterFunc(ctx, func() { time.AfterFunc(flushTimeout, func() { _ = sender.Shutdown(lasting) }) })
	provider := sdktrace.NewTracerProvider(sdktrace.WithSampler(sdktrace.AlwaysSample()),
		sdktrace.WithBatcher(&countingSender{SpanExporter: sender, of: e}, sdktrace.WithBlocking(),
			sdktrace.WithBatchTimeout(time.Second), sdktrace.WithExportTimeout(sendTimeout)),
		sdktrace.WithResource(resource.NewSchemaless(attribute.String("service.name", "vipkv"),
			attribute.String("service.version", e.cfg.Version), attribute.String("service.instance.id", strconv.FormatUint(e.cfg.Node, 10)))))
	for tracer := provider.Tracer("vipkv"); ; {
		select {
		case call := <-e.waiting:
			call.record(ctx, tracer)
		case <-ctx.Done():
			return provider.Shutdown(lasting)
		}
	}
}

// countingSender counts the outcomes of calls, and logs the first of consecutive failures. The SDK would print them all.
type countingSender struct {
	sdktrace.SpanExporter
	of      *Exporter
	failing bool // the SDK exports one batch at a time
}

// ExportSpans implements sdktrace.SpanExporter.
func (s *countingSender) ExportSpans(ctx context.Context, spans []sdktrace.ReadOnlySpan) error {
	outcome, err := "sent", s.SpanExporter.ExportSpans(ctx, spans)
	if err != nil {
		if outcome = "failed"; !s.failing {
			s.of.cfg.Logger.Warn("cannot export traces; check otlp-endpoint and the collector", "error", s.of.redactor.Replace(err.Error()))
		}
	}
	s.failing = err != nil
	for _, span := range spans {
		if span.SpanKind() == trace.SpanKindServer {
			s.of.outcomes.WithLabelValues(outcome).Inc()
		}
	}
	return nil
}

// queryTransport adds the query of the endpoint's URL to each request, because the SDK drops it.
type queryTransport struct {
	http.Transport
	query string
}

// RoundTrip implements http.RoundTripper.
func (t *queryTransport) RoundTrip(req *http.Request) (*http.Response, error) {
	req = req.Clone(req.Context())
	req.URL.RawQuery = t.query
	return t.Transport.RoundTrip(req)
}
