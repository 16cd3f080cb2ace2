//go:build integration

package console_test

import (
	"flag"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/procfs"
	"golang.org/x/sync/errgroup"

	"github.com/vipkv/vipkv/chaos/proc"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

var (
	costRanges  = flag.Int("ranges", 0, "how many ranges TestCost makes; 0: not run")
	costTenants = flag.Int("tenants", 10_000, "how many tenants TestCost makes")
	costWindow  = flag.Duration("window", 30*time.Second, "how long TestCost watches the nodes each time")
)

// TestCost measures the time to the first page, and the processor time that an open page costs all nodes together. It
// prints figures and judges none.
func TestCost(t *testing.T) {
	if *costRanges == 0 {
		t.Skip("needs time: run make bench CASE=console")
	}
	c := newCluster(t, proc.Options{})
	c.grow()
	var times []time.Duration
	var link string
	for range 5 {
		link = c.console() // with an empty cache
		began := time.Now()
		get(t, link)
		if body := get(t, link+"pages/overview"); !strings.Contains(body, "All is well") || strings.Contains(body, `"error":`) {
			t.Logf("the first page is not healthy: %.300s", body)
		}
		times = append(times, time.Since(began))
	}
	slices.Sort(times)
	t.Logf("the first page, without drawing: median %v, slowest %v", times[2], times[4])
	before := c.cores(func() {})
	for _, page := range []string{"overview", "tenants"} {
		open := c.cores(func() { get(t, link+"pages/"+page) })
		after := c.cores(func() {})
		t.Logf("%s: %+.2f %% of a core (%.2f %% before, %.2f %% while open, %.2f %% after)", page,
			100*(open-(before+after)/2), 100*before, 100*open, 100*after)
		before = after
	}
}

// grow makes the tenants and the ranges. It splits each range in the middle, so that splits run side by side.
func (c *cluster) grow() {
	t := c.t
	admin, err := c.Admin(t.Context())
	must(t, err)
	var g errgroup.Group
	g.SetLimit(32)
	for i := range *costTenants {
		g.Go(func() error {
			_, _, err := admin.CreateTenant(t.Context(), fmt.Sprint("tenant-", i))
			return err
		})
	}
	must(t, g.Wait())
	for stride := 1 << 20; stride > 0; stride /= 2 {
		for i := stride; i < *costRanges; i += 2 * stride {
			g.Go(func() error {
				tenant := proto.TenantID(1 + i**costTenants / *costRanges)
				_, err := admin.SplitRange(t.Context(), keys.Plain(tenant, fmt.Appendf(nil, "%08d", i)))
				return err
			})
		}
		must(t, g.Wait())
	}
	must(t, c.WaitStatus(t.Context(), 20*time.Minute, "a quiet cluster", func(s *vipkvpb.StatusResponse) string {
		moving, err := admin.ListOperators(t.Context(), 0)
		if err != nil || int(s.Ranges) < *costRanges || len(s.Problems)+len(moving) > 0 {
			return fmt.Sprintf("%d ranges, %d operators, problems %q, %v", s.Ranges, len(moving), s.Problems, err)
		}
		return ""
	}))
	t.Logf("%d ranges, %d tenants", *costRanges, *costTenants)
	time.Sleep(*costWindow) // the ranges fall asleep
}

// cores returns how many cores the nodes use while poll is called as often as a browser asks.
func (c *cluster) cores(poll func()) float64 {
	seconds := func() (sum float64) {
		for n := 1; n <= c.Len(); n++ {
			p, err := procfs.NewProc(c.Process(n).PID())
			must(c.t, err)
			stat, err := p.Stat()
			must(c.t, err)
			sum += stat.CPUTime()
		}
		return sum
	}
	before, began := seconds(), time.Now()
	for ; time.Since(began) < *costWindow; time.Sleep(2 * time.Second) {
		poll()
	}
	return (seconds() - before) / time.Since(began).Seconds()
}

func get(t *testing.T, url string) string {
	resp, err := http.Get(url)
	must(t, err)
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if must(t, err); resp.StatusCode != http.StatusOK {
		t.Fatalf("%s: %s", url, resp.Status)
	}
	return string(body)
}
