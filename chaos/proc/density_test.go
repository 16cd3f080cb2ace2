package proc_test

import (
	"context"
	"crypto/rand"
	"errors"
	"flag"
	"fmt"
	mrand "math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/vipkv/vipkv/chaos/measure"
	"github.com/vipkv/vipkv/chaos/proc"
	"github.com/vipkv/vipkv/kv/client"
)

var (
	densityTenants  = flag.Int("tenants", 0, "how many tenants TestDensity creates, at least 20,201; 0: not run")
	densityRounds   = flag.Int("density-rounds", 3, "how often TestDensity measures each load")
	densityIdle     = flag.Duration("idle", 20*time.Second, "how long TestDensity watches the idle nodes")
	densityProfiles = flag.String("profiles", "", "directory for CPU profiles of the nodes under the loads of TestDensity")
)

const (
	densityCallers = 64
	densityKeys    = 20_000 // of all tenants of a load together
	densityWindow  = 3 * time.Second
)

// TestDensity measures what many tenants cost: while they are created, while they are idle, and while one back end
// calls for them. It prints figures and judges none.
func TestDensity(t *testing.T) {
	if *densityTenants == 0 {
		t.Skip("needs time: run make bench CASE=density")
	}
	sizes := []int{1, 200, 20_000}
	if *densityTenants < 20_201 {
		t.Fatal("-tenants must be at least 20,201")
	}
	c := newCluster(t, proc.Options{})
	root, err := openAdmin(t, c, c.Endpoints()...)
	must(t, err)
	defer root.Close()

	cpuBefore, memoryBefore := watchIdle(t, c)
	credentials, began := make([]string, *densityTenants), time.Now()
	forEach(t, len(credentials), func(ctx context.Context, i int) (err error) {
		_, credentials[i], err = root.Admin().CreateTenant(ctx, fmt.Sprint("tenant-", i))
		return err
	})
	t.Logf("%d tenants: %.0f created a second", len(credentials), float64(len(credentials))/time.Since(began).Seconds())
	for _, which := range []string{"first", "second"} {
		began = time.Now()
		s, err := root.Admin().Status(t.Context())
		must(t, err)
		t.Logf("the %s status: %s, %d tenants, problems: %q", which, time.Since(began).Round(time.Millisecond), s.Tenants, s.Problems)
	}
	began = time.Now()
	list, err := root.Admin().ListTenants(t.Context())
	if err != nil || len(list) != len(credentials) {
		t.Fatalf("%d tenants are listed: %v", len(list), err)
	}
	t.Logf("the list of tenants: %s", time.Since(began).Round(time.Millisecond))
	cpu, memory := watchIdle(t, c)
	for i := range cpu {
		t.Logf("idle node %d: %+.2f %% of a core (%.2f %%), %+.0f MB (%.0f MB)", i+1,
			100*(cpu[i]-cpuBefore[i]), 100*cpu[i], (memory[i]-memoryBefore[i])/1e6, memory[i]/1e6)
	}

	var groups []*tenantGroup
	for _, size := range sizes {
		g := &tenantGroup{root: root, credentials: credentials[:size], value: make([]byte, 256)}
		_, _ = rand.Read(g.value)
		forEach(t, densityKeys, g.put)
		groups, credentials = append(groups, g), credentials[size:]
	}
	compareGroups(t, c, "gets", groups, (*tenantGroup).get)
	compareGroups(t, c, "puts", groups, (*tenantGroup).put)
}

// openAdmin opens a client with the admin credential and the default timeouts.
func openAdmin(t *testing.T, c *proc.Cluster, endpoints ...string) (*client.Client, error) {
	credential, err := c.AdminCredential()
	if err != nil {
		return nil, err
	}
	return client.Open(t.Context(), client.Options{Endpoints: endpoints, Credential: credential})
}

// tenantGroup is the tenants of one load. Like a back end, it calls WithCredential for each request.
type tenantGroup struct {
	root        *client.Client
	credentials []string
	value       []byte
}

func (g *tenantGroup) ownerOf(key int) *client.Client {
	return g.root.WithCredential(g.credentials[key%len(g.credentials)])
}

func (g *tenantGroup) put(ctx context.Context, key int) error {
	_, err := g.ownerOf(key).Put(ctx, strconv.AppendInt([]byte("key/"), int64(key), 10), g.value, client.PutOptions{})
	return err
}

func (g *tenantGroup) get(ctx context.Context, key int) error {
	_, err := g.ownerOf(key).Get(ctx, strconv.AppendInt([]byte("key/"), int64(key), 10))
	return err
}

// compareGroups measures the groups in turn, and prints their figures against those of the first group.
func compareGroups(
	t *testing.T, c *proc.Cluster, name string, groups []*tenantGroup, op func(*tenantGroup, context.Context, int) error,
) {
	calls, cpu := map[*tenantGroup]measure.Tally{}, map[*tenantGroup]float64{}
	for _, g := range measure.Alternate(*densityRounds, groups...) {
		forEach(t, densityKeys, g.get) // fills the caches, also on nodes to which ranges have moved
		profiled, before := profileNodes(t, c, fmt.Sprint(name, "-", len(g.credentials))), cpuSeconds(t, c)
		all := measure.Load{Callers: densityCallers}.Run(t.Context(), densityWindow, func(ctx context.Context, _ measure.Call) error {
			return op(g, ctx, mrand.IntN(densityKeys))
		})
		all.Add(calls[g])
		calls[g], cpu[g] = all, cpu[g]+cpuSeconds(t, c)-before
		must(t, errors.Join(all.Err, profiled()))
	}
	cost := func(g *tenantGroup) float64 { return 1e6 * cpu[g] / float64(calls[g].Served) }
	for _, g := range groups {
		t.Logf("%s of %5d tenants: %6.0f a second (%.2f of one tenant's), %5.1f µs of processor time each (%.2f)",
			name, len(g.credentials), calls[g].Rate(), calls[g].Rate()/calls[groups[0]].Rate(), cost(g), cost(groups[0])/cost(g))
	}
}

// forEach passes each number below n to call.
func forEach(t *testing.T, n int, call func(context.Context, int) error) {
	t.Helper()
	all, ctx := errgroup.WithContext(t.Context())
	all.SetLimit(densityCallers)
	for i := range n {
		all.Go(func() error { return call(ctx, i) })
	}
	must(t, all.Wait())
}

// watchIdle lets the nodes settle, and then returns the share of a core that each uses, and its resident bytes.
func watchIdle(t *testing.T, c *proc.Cluster) (cores, bytes []float64) {
	<-time.After(*densityIdle / 2)
	before, began := metricOfNodes(t, c, "process_cpu_seconds_total"), time.Now()
	<-time.After(*densityIdle)
	for i, after := range metricOfNodes(t, c, "process_cpu_seconds_total") {
		cores = append(cores, (after-before[i])/time.Since(began).Seconds())
	}
	return cores, metricOfNodes(t, c, "process_resident_memory_bytes")
}

// cpuSeconds returns the processor time that the nodes and this process have used.
func cpuSeconds(t *testing.T, c *proc.Cluster) float64 {
	var own syscall.Rusage
	must(t, syscall.Getrusage(syscall.RUSAGE_SELF, &own))
	sum := time.Duration(own.Utime.Nano() + own.Stime.Nano()).Seconds()
	for _, seconds := range metricOfNodes(t, c, "process_cpu_seconds_total") {
		sum += seconds
	}
	return sum
}

// metricOfNodes returns the value of a metric without labels on each node.
func metricOfNodes(t *testing.T, c *proc.Cluster, name string) (values []float64) {
	t.Helper()
	for n := 1; n <= c.Len(); n++ {
		value, err := measure.Metric(t.Context(), name, c.HTTP(n))
		must(t, err)
		values = append(values, value)
	}
	return values
}

// profileNodes starts a CPU profile of each node for one window, if the flag -profiles is set.
func profileNodes(t *testing.T, c *proc.Cluster, name string) (wait func() error) {
	var all errgroup.Group
	for n := 1; n <= c.Len() && *densityProfiles != ""; n++ {
		all.Go(func() error {
			cl, err := openAdmin(t, c, c.Endpoint(n))
			if err != nil {
				return err
			}
			defer cl.Close()
			profile, err := cl.Admin().Profile(t.Context(), "cpu", int(densityWindow.Seconds()))
			if err != nil {
				return err
			}
			return os.WriteFile(filepath.Join(*densityProfiles, fmt.Sprintf("%s-node%d.pprof", name, n)), profile, 0o600)
		})
	}
	return all.Wait
}
