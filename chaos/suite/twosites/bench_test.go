package twosites

import (
	"cmp"
	"context"
	"crypto/rand"
	"flag"
	"fmt"
	"regexp"
	"slices"
	"testing"
	"time"

	"github.com/vipkv/vipkv/chaos/measure"
	"github.com/vipkv/vipkv/chaos/proc"
	"github.com/vipkv/vipkv/chaos/proc/proctest"
	"github.com/vipkv/vipkv/kv/client"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

var (
	rows        = flag.String("rows", "", "measure the rows that match: lag-one, catch-up-one, switch, lag-many, catch-up-many, promote, cpu, memory")
	window      = flag.Duration("window", 6*time.Second, "of a load; the lag takes three, and each round of the processor time half of one")
	manyTenants = flag.Int("tenants", 1000, "in the rows with many")
	copyMiB     = flag.Int("copy-mib", 50, "the size of the smaller first copy")
	base        = flag.String("base", "", "the vipkv with which the processor time is compared (default: the same, without a peer)")
	reportFile  = flag.String("report", "", "the file for bench -publish")
)

// row is a measurement on a pair of clusters whose standby has caught up. It returns a label and a value for each figure.
type row struct {
	name    string
	measure func(t *testing.T, east, west *site, c chat) measure.Table
}

// TestBench prints figures. It fails only if a call does.
func TestBench(t *testing.T) {
	if *binary == "" {
		t.Skip("needs time: make bench CASE=standby")
	}
	selected, err := regexp.Compile(*rows)
	must(t, err)
	table := measure.Table{{"row", "tenants", "figure", "result"}}
	report := func(name string, tenants int, figures measure.Table) {
		first := fmt.Sprintf("`%s` | %d", name, tenants)
		for _, f := range figures {
			t.Log(name, f)
			table.Addf("%s | %s | %s", first, f[0], f[1])
			first = " | "
		}
	}
	onPair := func(tenants int, all ...row) {
		if all = slices.DeleteFunc(all, func(r row) bool { return !selected.MatchString(r.name) }); len(all) == 0 {
			return
		}
		t.Run(fmt.Sprint("tenants=", tenants), func(t *testing.T) {
			east, west := newPair(t, 3)
			c, began := newChat(t, "t", tenants, east, west), time.Now()
			east.add(t, &vipkvpb.TenantChoice{All: true})
			t.Logf("the first copies took %.1f s", time.Since(began).Seconds())
			for _, r := range all {
				west.awaitPosition(t, now(t, c.tenants[0]))
				report(r.name, tenants, r.measure(t, east, west, c))
			}
		})
	}
	onPair(1, row{"lag-one", measureLag}, row{"catch-up-one", measureCatchUp}, row{"switch", measureSwitch})
	onPair(*manyTenants, row{"lag-many", measureLag}, row{"catch-up-many", measureCatchUp}, row{"promote", measurePromotion})
	if selected.MatchString("cpu") {
		t.Run("cpu", func(t *testing.T) { report("cpu", 1, measureCPU(t)) })
	}
	if selected.MatchString("memory") {
		for _, mib := range []int{*copyMiB, 10 * *copyMiB} {
			t.Run(fmt.Sprint("mib=", mib), func(t *testing.T) { report("memory", 1, measureMemory(t, mib)) })
		}
	}
	if len(table) == 1 {
		t.Fatalf("no row that matches %q was measured", *rows)
	}
	proctest.Report(t, *reportFile, *rows == "" && *base == "" && *window >= 6*time.Second, measure.Report{Commit: measure.CommitOf(*binary),
		Text: fmt.Sprintf("With %d ms between the sites in each direction:\n\n%s", delay.Milliseconds(), table)})
}

// sampleDuring calls sample again and again while work runs.
func sampleDuring(t *testing.T, pause time.Duration, sample func() error, work func()) measure.Tally {
	samples := measure.Load{Callers: 1, Pause: pause}.During(t.Context(), func(context.Context, measure.Call) error { return sample() }, work)
	must(t, samples.Err)
	return samples
}

// measureLag samples the largest lag of all tenants, at half of the rate at which sends arrive on both sites.
func measureLag(t *testing.T, _, west *site, c chat) (figures measure.Table) {
	began := time.Now()
	sent := c.run(t, *window, 0)
	west.awaitPosition(t, now(t, c.tenants[0]))
	capacity := sent / time.Since(began).Seconds()
	var lags []float64
	sampleDuring(t, 70*time.Millisecond, func() error {
		status, err := west.admin.StandbyStatus(t.Context(), "t0")
		lags = append(lags, float64(status.GetSummary().GetLagMs())/1000)
		return err
	}, func() { sent = c.run(t, 3**window, capacity/2) })
	figures.Addf("p99 of the lag, s | %.2f", measure.Quantile(lags, 0.99))
	figures.Addf("median lag, s | %.2f", measure.Quantile(lags, 0.5))
	figures.Addf("samples | %d", len(lags))
	figures.Addf("sends a second meanwhile | %.0f", sent/3/window.Seconds())
	figures.Addf("highest rate of sends a second | %.0f", capacity)
	return figures
}

// measureCatchUp lets the primary write alone. The standby's time counts from its first connection afterwards.
func measureCatchUp(t *testing.T, east, west *site, c chat) (figures measure.Table) {
	east.relay.Cut()
	rate := c.run(t, 2**window, 0) / 2 / window.Seconds()
	end := now(t, c.tenants[0])
	east.relay.Heal(t)
	west.awaitPosition(t, end)
	figures.Addf("the standby's rate divided by the primary's highest | %.1f", 2*window.Seconds()/time.Since(east.relay.FirstConnection()).Seconds())
	figures.Addf("the primary's highest rate of sends a second | %.0f", rate)
	return figures
}

// measureSwitch measures the longest send of a caller who sends every 10 ms.
func measureSwitch(t *testing.T, east, west *site, c chat) (figures measure.Table) {
	pauses := make([]float64, 5)
	for i := range pauses {
		pauses[i] = sampleDuring(t, 10*time.Millisecond, func() error { return c.send(t.Context(), 0) }, func() {
			time.Sleep(time.Second)
			[]*site{west, east}[i%2].cli.Expect(0, "is the primary", "standby", "switch", "t0")
			time.Sleep(time.Second)
		}).Latency(1).Seconds()
	}
	figures.Addf("median pause of writes, s | %.2f", measure.Quantile(pauses, 0.5))
	figures.Addf("longest pause, s | %.2f", slices.Max(pauses))
	figures.Addf("switches | %d", len(pauses))
	return figures
}

func measurePromotion(t *testing.T, east, west *site, c chat) (figures measure.Table) {
	c.run(t, time.Second, 0)
	must(t, east.KillAll())
	began := time.Now()
	west.cli.Expect(0, "are lost", "standby", "promote", "--all", "--accept-loss")
	took := time.Since(began)
	inParallel(t, len(c.tenants), callers, func(i int) error { return c.send(t.Context(), i) })
	figures.Addf("time to promote all tenants, s | %.1f", took.Seconds())
	figures.Addf("time until each has sent a message, s | %.1f", time.Since(began).Seconds())
	return figures
}

// metric returns the sum of a metric without labels over the site's nodes.
func (s *site) metric(ctx context.Context, name string) (float64, error) {
	var addrs []string
	for n := range s.Len() {
		addrs = append(addrs, s.HTTP(n+1))
	}
	return measure.Metric(ctx, name, addrs...)
}

// measureCPU compares the nodes' processor time for a send in a cluster without a peer with that of an unpaired and a paired
// tenant of a primary. All three get the same rate in turn, because the cost of a send depends on the rate.
func measureCPU(t *testing.T) (figures measure.Table) {
	alone := newSite(t, "alone", proc.Options{Binary: cmp.Or(*base, *binary)})
	east, west := newPair(t, 3)
	plain, unpaired, paired := newChat(t, "t", 1, alone), newChat(t, "unpaired", 1, east), newChat(t, "paired", 1, east)
	east.add(t, &vipkvpb.TenantChoice{Name: "paired0"})
	d := *window / 2
	rate := paired.run(t, d, 0) / d.Seconds() / 2
	var seconds, sent [3]float64
	for _, i := range measure.Alternate(6, 0, 1, 2) {
		s, c := []*site{alone, east, east}[i], []chat{plain, unpaired, paired}[i]
		west.awaitPosition(t, now(t, paired.tenants[0]))
		before, err := s.metric(t.Context(), "process_cpu_seconds_total")
		must(t, err)
		sent[i] += c.run(t, d, rate)
		time.Sleep(time.Second / 2) // for the last round
		after, err := s.metric(t.Context(), "process_cpu_seconds_total")
		must(t, err)
		seconds[i] += after - before
	}
	cost := func(i int) float64 { return seconds[i] / sent[i] }
	figures.Addf("extra CPU time of a paired tenant's send, %% | %+.0f", 100*(cost(2)/cost(0)-1))
	figures.Addf("extra CPU time of an unpaired tenant's send, %% | %+.0f", 100*(cost(1)/cost(0)-1))
	figures.Addf("CPU time of a send without a peer, µs | %.0f", 1e6*cost(0))
	figures.Addf("sends a second meanwhile | %.0f", rate)
	return figures
}

// measureMemory samples the resident memory during a first copy. Each site has one node, with a small block cache.
func measureMemory(t *testing.T, mib int) (figures measure.Table) {
	east, west := newPair(t, 1, "cache-bytes=16MiB")
	credential, err := east.NewTenant(t.Context(), "large")
	must(t, err)
	c := open(t, credential, east)
	inParallel(t, 4*mib, 4, func(i int) error {
		records := make([]client.Record, 256)
		for j := range records {
			records[j].Body = make([]byte, 1<<10)
			rand.Read(records[j].Body)
		}
		_, err := c.Append(t.Context(), fmt.Sprint("room/", i/8), records, client.AppendOptions{})
		return err
	})
	must(t, east.Stop(1)) // frees the memory of the load
	must(t, east.Start(1))
	must(t, east.WaitHealthy(t.Context(), 1))
	var peaks [2]float64
	began := time.Now()
	sampleDuring(t, 200*time.Millisecond, func() error {
		for i, s := range []*site{east, west} {
			resident, err := s.metric(t.Context(), "process_resident_memory_bytes")
			if err != nil {
				return err
			}
			peaks[i] = max(peaks[i], resident/(1<<20))
		}
		return nil
	}, func() { east.add(t, &vipkvpb.TenantChoice{All: true}) })
	figures.Addf("size of a first copy, MiB | %d", mib)
	figures.Addf("its duration, s | %.1f", time.Since(began).Seconds())
	figures.Addf("the primary's peak memory, MiB | %.0f", peaks[0])
	figures.Addf("the standby's peak memory, MiB | %.0f", peaks[1])
	return figures
}
