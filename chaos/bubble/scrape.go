package bubble

import (
	"bufio"
	"cmp"
	"context"
	"fmt"
	"net"
	"net/http"
	"strconv"
	"strings"
)

// Metric returns the value of a node's metric that has no labels.
func (c *Cluster) Metric(ctx context.Context, n int, name string) (float64, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+c.hostPort(n, httpPort)+"/metrics", nil)
	if err != nil {
		return 0, err
	}
	dial := func(ctx context.Context, _, addr string) (net.Conn, error) { return c.clientHost.Dial(ctx, addr) }
	resp, err := (&http.Transport{DisableKeepAlives: true, DialContext: dial}).RoundTrip(req)
	if err != nil {
		return 0, fmt.Errorf("scrape node %d: %w", n, err)
	}
	defer resp.Body.Close()
	lines := bufio.NewScanner(resp.Body)
	for lines.Scan() {
		if value, found := strings.CutPrefix(lines.Text(), name+" "); found {
			return strconv.ParseFloat(value, 64)
		}
	}
	return 0, cmp.Or(lines.Err(), fmt.Errorf("node %d has no metric %s (%s)", n, name, resp.Status))
}
