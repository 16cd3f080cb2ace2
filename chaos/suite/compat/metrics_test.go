package compat_test

import (
	"context"
	"io"
	"net"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sync/errgroup"

	"github.com/vipkv/vipkv/kv/client"
)

// scrape returns the product's metrics that any of the nodes has, in the form of contents.Metrics.
func scrape(t *testing.T, transport *http.Transport, nodes []sampleNode) (metrics []string) {
	defer transport.CloseIdleConnections()
	label := regexp.MustCompile(`[{,](\w+)="`)
	for _, n := range nodes {
		resp, err := (&http.Client{Transport: transport}).Get("http://" + n.HTTP + "/metrics")
		must(t, err)
		page, err := io.ReadAll(resp.Body)
		must(t, err)
		must(t, resp.Body.Close())
		lines := strings.Split(string(page), "\n")
		for i, line := range lines {
			if metric, ok := strings.CutPrefix(line, "# TYPE vipkv_"); ok {
				for _, m := range label.FindAllStringSubmatch(lines[i+1], -1) {
					metric += " " + m[1]
				}
				metrics = append(metrics, "vipkv_"+metric)
			}
		}
	}
	slices.Sort(metrics)
	return slices.Compact(metrics)
}

// checkMetrics requires each of the old metrics, with its type and at least its labels.
func checkMetrics(t *testing.T, old, current []string) {
	if len(old) == 0 {
		t.Error("the sample lists no metrics")
	}
	for _, metric := range old {
		want := strings.Fields(metric)
		if !slices.ContainsFunc(current, func(c string) bool {
			have := strings.Fields(c)
			return !slices.ContainsFunc(want, func(word string) bool { return !slices.Contains(have, word) })
		}) {
			t.Errorf("the metric %q is gone, or has lost its type or a label", metric)
		}
	}
}

func (c *cluster) scrape(t *testing.T) []string {
	dial := func(ctx context.Context, _, addr string) (net.Conn, error) { return c.host.Dial(ctx, addr) }
	return scrape(t, &http.Transport{DialContext: dial}, c.Nodes)
}

// checkMetricOfRefusals checks the release's one metric that no sample lists, because it appears only after a refusal.
// The nodes must run with a small requests-max.
func (c *cluster) checkMetricOfRefusals(t *testing.T) {
	var puts errgroup.Group
	for i := range byte(8) {
		puts.Go(func() error {
			_, err := c.reader(t, c.Tenants[0]).c.Put(t.Context(), []byte{'a', i}, nil, client.PutOptions{})
			return err
		})
	}
	must(t, puts.Wait())
	checkMetrics(t, []string{"vipkv_gateway_refusals_total counter resource"}, c.scrape(t))
}
