package node

import (
	"context"
	"flag"
	"fmt"
	"log/slog"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/vipkv/vipkv/encryption"
	"github.com/vipkv/vipkv/encryption/vault"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/porttest"
	"github.com/vipkv/vipkv/proto/wait"
)

var metricsPage = flag.String("metrics-page", "", "write the manual's page of metrics to this file")

const metricsIntroduction = `# Metrics

<!-- Written by make reference from the metrics of a node. Do not edit. -->

Each node serves these metrics to [Prometheus](../operate/monitoring.md#prometheus-and-grafana), besides the usual ones of Go and of its process.
Some appear only when they have a value, or when their feature is in use.

| metric | type | labels | meaning |
|---|---|---|---|
`

// TestMetricReference builds the manual's page of metrics from the registry of a running node, which also knows the
// metrics that have no value yet. `make reference` saves it.
func TestMetricReference(t *testing.T) {
	n, _ := startFullNode(t)
	registry := n.metrics
	families, err := registry.Gather()
	mustSucceed(t, err)
	kinds := map[string]string{}
	for _, f := range families {
		kinds[f.GetName()] = strings.ToLower(f.GetType().String())
	}
	descriptions := make(chan *prometheus.Desc)
	go func() { registry.Describe(descriptions); close(descriptions) }()
	// A Desc shows its parts only as text.
	parts := regexp.MustCompile(`^Desc{fqName: "(\w+)", help: (".*"), unit: ".*", constLabels: {(.*)}, variableLabels: {(.*)}}$`)
	rows := map[string]string{}
	for d := range descriptions {
		m := parts.FindStringSubmatch(d.String())
		if m == nil {
			t.Errorf("cannot read %v", d)
		}
		if m == nil || !strings.HasPrefix(m[1], "vipkv_") {
			continue
		}
		name, kind := m[1], "gauge"
		if kinds[name] != "" {
			kind = kinds[name]
		} else if strings.HasSuffix(name, "_total") {
			kind = "counter"
		}
		help, err := strconv.Unquote(m[2])
		if err != nil || help == "" {
			t.Errorf("%s has no help: %v", name, err)
		}
		labels := regexp.MustCompile(`\w+`).FindAllString(regexp.MustCompile(`="[^"]*"`).ReplaceAllString(m[3]+","+m[4], ""), -1)
		rows[name] = fmt.Sprintf("| `%s` | %s | %s | %s |\n", name, kind, strings.Join(labels, ", "), strings.ReplaceAll(help, "|", `\|`))
	}
	for name, want := range map[string]string{
		"vipkv_gateway_request_seconds": "| histogram | method, code |", "vipkv_call_phase_seconds": "| histogram |",
		"vipkv_key_service_unwraps_total": "| counter | service, outcome |", "vipkv_backup_age_seconds": "| gauge |",
	} {
		if !strings.Contains(rows[name], want) {
			t.Errorf("%s: the row %q lacks %q", name, rows[name], want)
		}
	}
	if page := metricsIntroduction; *metricsPage != "" {
		for _, name := range slices.Sorted(maps.Keys(rows)) {
			page += rows[name]
		}
		mustSucceed(t, os.WriteFile(*metricsPage, []byte(page), 0o644))
	}
}

// startFullNode starts a node with all features that have metrics, and makes a call so that its histograms have
// values. The client has the admin credential, and the node has the tenant acme.
func startFullNode(t *testing.T) (*Node, *client.Client) {
	absent := httptest.NewServer(http.NotFoundHandler()) // stands for Vault and the collector, which get no work
	t.Cleanup(absent.Close)
	dir := t.TempDir()
	cfg := Config{
		DataDir: filepath.Join(dir, "data"), Keyfile: filepath.Join(dir, "keyfile"), Version: "test", Init: true,
		Listen: porttest.Reserve(t), ListenPeer: porttest.Reserve(t), ListenHTTP: porttest.Reserve(t),
		AdminCredentialOut: filepath.Join(dir, "admin"), Tunables: DefaultTunables(), Logger: slog.New(slog.DiscardHandler),
		OTLPEndpoint: absent.URL, Vaults: []vault.Config{{Name: "v", Address: absent.URL, TokenFile: filepath.Join(dir, "token")}},
	}
	cfg.MetricsTenants = "acme"
	mustSucceed(t, encryption.CreateKeyfile(cfg.Keyfile))
	mustSucceed(t, os.WriteFile(cfg.Vaults[0].TokenFile, []byte("token"), 0o600))
	mustSucceed(t, cfg.Validate())
	n := newNode(cfg)
	ctx, stop := context.WithTimeout(t.Context(), 5*time.Minute)
	done := make(chan error, 1)
	go func() { done <- n.run(ctx); stop() }()
	t.Cleanup(func() { stop(); mustSucceed(t, <-done) })
	var admin []byte
	for len(admin) == 0 {
		mustSucceed(t, wait.Real{}.Sleep(ctx, 20*time.Millisecond))
		admin, _ = os.ReadFile(cfg.AdminCredentialOut)
	}
	c, err := client.Open(ctx, client.Options{Endpoints: []string{cfg.Listen}, Credential: strings.TrimSpace(string(admin)), Timeout: time.Minute})
	mustSucceed(t, err)
	t.Cleanup(func() { c.Close() })
	_, credential, err := c.Admin().CreateTenant(ctx, "acme")
	mustSucceed(t, err)
	_, err = c.WithCredential(credential).Put(ctx, []byte("k"), nil, client.PutOptions{})
	mustSucceed(t, err)
	return n, c
}

func mustSucceed(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
