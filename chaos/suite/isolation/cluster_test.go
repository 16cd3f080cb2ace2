//go:build linux

package isolation_test

import (
	"fmt"
	"maps"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/vipkv/vipkv/chaos/measure"
	"github.com/vipkv/vipkv/chaos/observe"
	"github.com/vipkv/vipkv/chaos/proc"
	"github.com/vipkv/vipkv/chaos/proc/proctest"
	"github.com/vipkv/vipkv/kv/client"
)

// layout says how a row's cluster differs from the usual one.
type layout struct {
	unchanged  bool          // all settings have their defaults
	splitBytes string        // the setting split-bytes; empty: ranges split neither by size nor by load
	unpinned   bool          // nodes and clients share all CPUs
	roundTrip  time.Duration // between nodes
}

// defaults is the layout with the settings that users get.
var defaults = layout{unchanged: true}

// cluster is three nodes of one build.
type cluster struct {
	*proc.Cluster
	t          *testing.T
	binary     string
	admin      *client.Admin
	pinClients []string // see divideCPUs
	tenants    int
	splits     bool
}

func newCluster(t *testing.T, binary string, l layout) *cluster {
	c := &cluster{t: t, binary: binary, splits: l.unchanged || l.splitBytes != ""}
	o := proc.Options{Binary: binary, Set: []string{"split-bytes=1024GiB", "load-balance-percent=0"}}
	if l.unchanged {
		o.Set = nil
	} else if l.splitBytes != "" {
		o.Set = []string{"split-bytes=" + l.splitBytes}
	}
	if !l.unpinned && *nodeCPUs > 0 {
		nodes, clients := divideCPUs(t)
		o.Wrapper, c.pinClients = func(int) []string { return nodes }, clients
	}
	if l.roundTrip > 0 {
		relay := proctest.NewRelay(t, l.roundTrip/2)
		o.AdvertisePeer = func(listen string) string { return relay.Listen(t, listen) }
	}
	c.Cluster = proctest.NewCluster(t, o)
	admin, err := c.Admin(t.Context())
	must(t, err)
	c.admin = admin
	t.Logf("%s serves metrics at %s, %s and %s", binary, c.HTTP(1), c.HTTP(2), c.HTTP(3))
	return c
}

// divideCPUs returns the prefixes of the command lines that give nodes and clients separate CPUs.
func divideCPUs(t *testing.T) (nodes, clients []string) {
	var allowed unix.CPUSet
	must(t, unix.SchedGetaffinity(0, &allowed))
	var cpus []string
	for cpu := 0; len(cpus) < allowed.Count(); cpu++ {
		if allowed.IsSet(cpu) {
			cpus = append(cpus, strconv.Itoa(cpu))
		}
	}
	if len(cpus) <= *nodeCPUs {
		t.Fatalf("-node-cpus=%d leaves the clients none of the %d CPUs; with 0, they share all", *nodeCPUs, len(cpus))
	}
	return []string{"taskset", "-c", strings.Join(cpus[:*nodeCPUs], ",")}, []string{"taskset", "-c", strings.Join(cpus[*nodeCPUs:], ",")}
}

func tenantName(n int) string { return fmt.Sprint("tenant", n) }

// newTenants creates n tenants of a group, and returns their credentials.
func (c *cluster) newTenants(g group, n int) (credentials []string) {
	for range n {
		c.tenants++
		name := tenantName(c.tenants)
		credential, err := c.NewTenant(c.t.Context(), name)
		must(c.t, err)
		credentials = append(credentials, credential)
		if g.weight > 0 || g.quota > 0 {
			_, err := c.admin.SetQuota(c.t.Context(), name, client.QuotaChange{Weight: new(max(g.weight, 1)), UnitsPerSecond: &g.quota})
			must(c.t, err)
		}
	}
	return credentials
}

// set changes a setting, and waits until all nodes have it.
func (c *cluster) set(name, value string) {
	if !observe.Poll(c.t.Context(), time.Minute, func() bool {
		settings, err := c.admin.ChangeSettings(c.t.Context(), map[string]string{name: value})
		must(c.t, err)
		return len(settings.Behind) == 0
	}) {
		c.t.Fatalf("%s has not reached all nodes", name)
	}
}

// awaitIdle waits for the compactions that a load has left, because they would slow the next window down.
func (c *cluster) awaitIdle() {
	const interval, limit, idleCPUs = 500 * time.Millisecond, 20 * time.Second, 0.2
	used := func() float64 {
		seconds, err := measure.Metric(c.t.Context(), "process_cpu_seconds_total", c.HTTP(1), c.HTTP(2), c.HTTP(3))
		must(c.t, err)
		return seconds
	}
	if !observe.Poll(c.t.Context(), limit, func() bool {
		before := used()
		time.Sleep(interval)
		return used()-before < idleCPUs*interval.Seconds()
	}) {
		c.t.Logf("%s is still busy %v after a load", c.binary, limit)
	}
}

// logState prints each node's leaders and peak memory, and the metrics that match a pattern that is not empty.
func (c *cluster) logState(pattern *regexp.Regexp) {
	ranges, err := c.Ranges(c.t.Context())
	must(c.t, err)
	for n := 1; n <= c.Len(); n++ {
		status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", c.Process(n).PID()))
		must(c.t, err)
		c.t.Logf("node %d leads %d ranges; %s", n, ranges.Leaders()[n], regexp.MustCompile(`VmHWM:.*`).Find(status))
		values, err := measure.Scrape(c.t.Context(), http.DefaultTransport, c.HTTP(n))
		must(c.t, err)
		for _, name := range slices.Sorted(maps.Keys(values)) {
			if pattern.String() != "" && pattern.MatchString(name) {
				c.t.Logf("node %d: %s %g", n, name, values[name])
			}
		}
	}
}
