// Package otlp sends the phases of traced calls to an OpenTelemetry collector, as OTLP over HTTP with JSON. It connects
// only to the endpoint that it is given: it has no default, follows no redirect and uses no proxy. Export is best
// effort and never delays a call.
package otlp

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/proto/wait"
)

const (
	// Once in each interval, the exporter sends the waiting calls. Calls that find callsMax waiting are dropped.
	interval    = time.Second
	callsMax    = 10
	sendTimeout = 5 * time.Second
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

// Config configures an Exporter. All fields are required.
type Config struct {
	Endpoint   string // see ParseEndpoint
	Node       uint64
	Version    string // of the build
	Logger     *slog.Logger
	Registerer prometheus.Registerer
}

// Exporter queues traced calls and sends them.
type Exporter struct {
	cfg      Config
	client   *http.Client
	waiting  chan []span
	outcomes *prometheus.CounterVec
}

// New returns an exporter. It fails if the endpoint is not valid.
func New(cfg Config) (_ *Exporter, err error) {
	if cfg.Endpoint, err = ParseEndpoint(cfg.Endpoint); err != nil {
		return nil, fmt.Errorf("the OTLP endpoint %w", err)
	}
	e := &Exporter{cfg: cfg, waiting: make(chan []span, callsMax),
		client: &http.Client{Transport: &http.Transport{}, Timeout: sendTimeout,
			CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }},
		outcomes: prometheus.NewCounterVec(prometheus.CounterOpts{Name: "vipkv_otlp_calls_total",
			Help: "Sampled calls for the OpenTelemetry collector, by outcome: sent, failed or dropped."}, []string{"outcome"})}
	cfg.Registerer.MustRegister(e.outcomes)
	return e, nil
}

// Export queues a call that has just ended, if its header traceparent is valid and says that it is sampled.
func (e *Exporter) Export(traceparent string, call *vipkvpb.TimedCall) {
	trace, parent, sampled := parseParent(traceparent)
	if !sampled {
		return
	}
	if len(e.waiting) < callsMax { // spares the work for a call that would be dropped
		select {
		case e.waiting <- spansOf(trace, parent, call, time.Now()):
			return
		default:
		}
	}
	e.outcomes.WithLabelValues("dropped").Inc()
}

// Run sends the queued calls until ctx ends. It logs only the first of consecutive failures.
func (e *Exporter) Run(ctx context.Context) error {
	defer e.client.CloseIdleConnections()
	failing := false
	for (wait.Real{}).Sleep(ctx, interval) == nil {
		calls := len(e.waiting)
		if calls == 0 {
			continue
		}
		var spans []span
		for range calls {
			spans = append(spans, <-e.waiting...)
		}
		outcome, err := "sent", e.send(ctx, spans)
		if err != nil {
			outcome = "failed"
			if !failing && ctx.Err() == nil {
				e.cfg.Logger.Warn("cannot export traces; check otlp-endpoint and the collector", "error", err)
			}
		}
		failing = err != nil
		e.outcomes.WithLabelValues(outcome).Add(float64(calls))
	}
	return nil
}

func (e *Exporter) send(ctx context.Context, spans []span) error {
	body, err := json.Marshal(requestOf(e.cfg, spans))
	if err != nil {
		return err
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, e.cfg.Endpoint, bytes.NewReader(body))
	if err != nil {
		return err
	}
	req.Header.Set("Content-Type", "application/json")
	resp, err := e.client.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	_, _ = io.Copy(io.Discard, io.LimitReader(resp.Body, 64<<10)) // lets the connection be used again
	if resp.StatusCode/100 != 2 {
		return fmt.Errorf("the collector answered %s", resp.Status)
	}
	return nil
}
