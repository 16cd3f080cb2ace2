package bubble

import (
	"bufio"
	"context"
	"fmt"
	"net"
	"net/http"
	"strconv"
	"strings"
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
	all := map[string]float64{}
	if err := c.addMetrics(ctx, n, all); err != nil {
		return 0, fmt.Errorf("read the metrics of node %d: %w", n, err)
	}
	value, ok := all[name]
	if !ok {
		return 0, fmt.Errorf("node %d has no metric %s", n, name)
	}
	return value, nil
}

func (c *Cluster) addMetrics(ctx context.Context, n int, sums map[string]float64) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+c.hostPort(n, httpPort)+"/metrics", nil)
	if err != nil {
		return err
	}
	transport := &http.Transport{DisableKeepAlives: true, DisableCompression: true,
		DialContext: func(ctx context.Context, _, addr string) (net.Conn, error) { return c.clientHost.Dial(ctx, addr) }}
	resp, err := transport.RoundTrip(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("the answer is %s", resp.Status)
	}
	lines := bufio.NewScanner(resp.Body)
	for lines.Scan() {
		line := lines.Text()
		if i := strings.LastIndexByte(line, ' '); i > 0 && line[0] != '#' {
			value, err := strconv.ParseFloat(line[i+1:], 64)
			if err != nil {
				return err
			}
			sums[line[:i]] += value
		}
	}
	return lines.Err()
}
