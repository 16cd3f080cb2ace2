package measure

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"

	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"
)

// Scrape returns the metrics at an HTTP address. Its keys have the form `name` or `name{a="x",b="y"}`.
func Scrape(ctx context.Context, transport http.RoundTripper, addr string) (map[string]float64, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+addr+"/metrics", nil)
	if err != nil {
		return nil, err
	}
	req.Close = true // an idle connection would inflate the node's file and goroutine counts
	resp, err := transport.RoundTrip(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%s answers %s", req.URL, resp.Status)
	}
	families := expfmt.SampleDecoder{Dec: expfmt.NewDecoder(resp.Body, expfmt.NewFormat(expfmt.TypeTextPlain)), Opts: &expfmt.DecodeOptions{}}
	for values := map[string]float64{}; ; {
		var samples model.Vector
		if err := families.Decode(&samples); err == io.EOF {
			return values, nil
		} else if err != nil {
			return nil, fmt.Errorf("read %s: %w", req.URL, err)
		}
		for _, s := range samples {
			values[strings.ReplaceAll(s.Metric.String(), `", `, `",`)] = float64(s.Value)
		}
	}
}

// Metric returns the sum of a metric over some HTTP addresses. Each must have it.
func Metric(ctx context.Context, name string, addrs ...string) (sum float64, _ error) {
	for _, addr := range addrs {
		values, err := Scrape(ctx, http.DefaultTransport, addr)
		if err != nil {
			return 0, err
		} else if _, ok := values[name]; !ok {
			return 0, fmt.Errorf("%s has no metric %s", addr, name)
		}
		sum += values[name]
	}
	return sum, nil
}
