package compat_test

import (
	"io"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"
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
