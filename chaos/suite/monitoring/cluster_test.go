//go:build integration

package monitoring

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/vipkv/vipkv/chaos/proc"
	"github.com/vipkv/vipkv/kv/client"
)

// dashboardQueries returns the queries of all panels, with values in place of Grafana's variables.
func dashboardQueries(t *testing.T) (queries []string) {
	var dashboard struct {
		Panels []struct{ Targets []struct{ Expr string } }
	}
	if err := json.Unmarshal([]byte(read(t, "../../../deploy/grafana/vipkv.json")), &dashboard); err != nil {
		t.Fatal(err)
	}
	variables := strings.NewReplacer("$job", "vipkv", "$instance", ".*", "$__rate_interval", "1m")
	for _, panel := range dashboard.Panels {
		for _, target := range panel.Targets {
			queries = append(queries, variables.Replace(target.Expr))
		}
	}
	if len(queries) == 0 {
		t.Fatal("the dashboard has no queries")
	}
	return queries
}

// startPrometheus starts a Prometheus that scrapes the cluster each second, and returns its address.
func startPrometheus(t *testing.T, c *proc.Cluster) string {
	addrs, err := proc.FreeAddresses(1)
	if err != nil {
		t.Fatal(err)
	}
	config := writeYAML(t, object{"global": object{"scrape_interval": "1s", "evaluation_interval": "1s"},
		"rule_files": []string{absolute(t, alertsFile)},
		"scrape_configs": []object{{"job_name": "vipkv",
			"static_configs": []object{{"targets": []string{c.HTTP(1), c.HTTP(2), c.HTTP(3)}}}}}})
	cmd := exec.CommandContext(t.Context(), "prometheus", "--config.file", config, "--storage.tsdb.path", t.TempDir(),
		"--web.listen-address", addrs[0])
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cmd.Wait() }) // the end of the test's context has killed it
	return addrs[0]
}

// hasData returns nil if the query yields a number.
func hasData(ctx context.Context, addr, query string) error {
	body, err := proc.Get(ctx, &http.Transport{DisableKeepAlives: true}, addr, "/api/v1/query?query="+url.QueryEscape(query))
	if err != nil {
		return fmt.Errorf("%s: %w", query, err)
	}
	var answer struct {
		Data struct{ Result []struct{ Value [2]any } }
	}
	if err := json.Unmarshal(body, &answer); err != nil {
		return err
	}
	for _, sample := range answer.Data.Result {
		if sample.Value[1] != "NaN" {
			return nil
		}
	}
	return fmt.Errorf("%s has no data", query)
}

func TestIntegrationDashboardAndAlertsHaveData(t *testing.T) {
	ctx, dir := t.Context(), t.TempDir()
	binary := filepath.Join(dir, "vipkv")
	if err := proc.Build(binary); err != nil {
		t.Fatal(err)
	}
	c, err := proc.New(ctx, proc.Options{Binary: binary, Dir: dir})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	addr := startPrometheus(t, c)
	acme, err := c.NewTenantClient(ctx, "acme")
	if err != nil {
		t.Fatal(err)
	}
	// await makes calls until each query has had data.
	await := func(queries ...string) {
		t.Helper()
		for deadline := time.Now().Add(2 * time.Minute); ; time.Sleep(500 * time.Millisecond) {
			_, putErr := acme.Put(ctx, []byte("k"), []byte("v"), client.PutOptions{})
			_, getErr := acme.Get(ctx, []byte("k"))
			errs := []error{putErr, getErr}
			queries = slices.DeleteFunc(queries, func(query string) bool {
				err := hasData(ctx, addr, query)
				errs = append(errs, err)
				return err == nil
			})
			if len(queries) == 0 {
				return
			}
			if time.Now().After(deadline) {
				t.Fatal(errors.Join(errs...))
			}
		}
	}
	// An alert on a misspelt metric would be silent for ever.
	metrics := regexp.MustCompile(`vipkv_\w+`).FindAllString(read(t, alertsFile), -1)
	// This cluster lacks what some metrics need. Their names are looked up in the code that exports them.
	for metric, file := range map[string]string{
		"vipkv_key_service_up":                     "../../../encryption/vault/metrics.go",
		"vipkv_key_service_token_left_seconds":     "../../../encryption/vault/metrics.go",
		"vipkv_key_service_token_lifetime_seconds": "../../../encryption/vault/metrics.go",
		"vipkv_key_service_unwraps_total":          "../../../encryption/vault/metrics.go",
		"vipkv_consumer_lag_seconds":               "../../../kv/gateway/consumer/metrics.go",
		"vipkv_standby_lag_seconds":                "../../../kv/standby/pair/metrics.go",
		"vipkv_standby_ready":                      "../../../kv/standby/pair/metrics.go",
		"vipkv_standby_refusing_tenants":           "../../../kv/standby/pair/metrics.go",
		"vipkv_standby_tenants":                    "../../../kv/standby/pair/metrics.go",
		"vipkv_cluster_node_damaged":               "../../../kv/node/damage/damage.go",
		"vipkv_backup_hold_used_ratio":             "../../../kv/tenant/quota/holds.go",
		"vipkv_backup_unfinished_seconds":          "../../../kv/backup/source/metrics.go",
		"vipkv_backup_hold_left_seconds":           "../../../kv/backup/source/metrics.go",
		"vipkv_cluster_ranges_at_risk":             "../../../kv/node/member/survival.go",
		"vipkv_cluster_failure_domains":            "../../../kv/node/member/survival.go",
		"vipkv_backup_age_seconds":                 "../../../kv/backup/source/metrics.go",
	} {
		if strings.Contains(read(t, file), `"`+metric+`"`) {
			metrics = slices.DeleteFunc(metrics, func(m string) bool { return m == metric })
		}
	}
	await(slices.Concat(dashboardQueries(t), metrics)...)
	await(`absent(ALERTS{alertname!="VIPKVDiskFilling",alertname!="VIPKVDiskSlow",alertstate="firing"})`) // any disk will do

	if err := c.Kill(3); err != nil {
		t.Fatal(err)
	}
	await(`ALERTS{alertname="VIPKVNodeDown",instance="`+c.HTTP(3)+`"}`, `ALERTS{alertname="VIPKVMemberMissing"}`)
}
