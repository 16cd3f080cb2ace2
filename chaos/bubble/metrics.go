package bubble

import (
	"context"
	"fmt"
	"net"
	"net/http"

	"github.com/vipkv/vipkv/chaos/measure"
)

// Metrics returns the sums of the running nodes' metrics, by name and labels.
func (c *Cluster) Metrics(ctx context.Context) (map[string]float64, error) {
	sums := map[string]float64{}
	for n := 1; n <= c.Len(); n++ {
		if !c.Running(n) {
			continue
		}
		if err := c.addMetrics(ctx, n, sums); err != nil {
			return nil, fmt.Errorf("read the metrics of node %d: %w", n, err)
		}
	}
	return sums, nil
}

// Metric returns the value of a node's metric that has no labels.
func (c *Cluster) Metric(ctx context.Context, n int, name string) (float64, error) {
	all, err := c.NodeMetrics(ctx, n)
	if err != nil {
		return 0, err
	}
	value, ok := all[name]
	if !ok {
		return 0, fmt.Errorf("node %d has no metric %s", n, name)
	}
	return value, nil
}

// NodeMetrics returns the metrics of one node, by name and labels. It is safe for concurrent use.
func (c *Cluster) NodeMetrics(ctx context.Context, n int) (map[string]float64, error) {
	all := map[string]float64{}
	if err := c.addMetrics(ctx, n, all); err != nil {
		return nil, fmt.Errorf("read the metrics of node %d: %w", n, err)
	}
	return all, nil
}

func (c *Cluster) addMetrics(ctx context.Context, n int, sums map[string]float64) error {
	transport := &http.Transport{DisableKeepAlives: true, DisableCompression: true,
		DialContext: func(ctx context.Context, _, addr string) (net.Conn, error) { return c.clientHost.Dial(ctx, addr) }}
	values, err := measure.Scrape(ctx, transport, c.hostPort(n, httpPort))
	for name, value := range values {
		sums[name] += value
	}
	return err
}
