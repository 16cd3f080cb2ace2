package backups_test

import (
	"flag"
	"fmt"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/vipkv/vipkv/kv/client"
)

func TestMain(m *testing.M) {
	flag.Int("small-mib", 0, "TestCost: the smaller size of the data; 0: skip the test")
	flag.Int("large-mib", 0, "TestCost: the larger size")
	flag.String("rate", "", "TestCost: --rate of the run during the puts; empty: its default")
	flag.Int("tenants", 0, "TestMemory and TestRestoreAllTime: the number of tenants; 0: skip the test")
	flag.Int("chain", 30, "TestRestoreAllTime: the number of backups in the chains")
	os.Exit(m.Run())
}

func flagValue[T any](name string) T { return flag.Lookup(name).Value.(flag.Getter).Get().(T) }

// putsDuring returns the rate and the 99th percentile of the puts of 64 callers, while work runs.
func (c *cluster) putsDuring(work func()) (perSecond float64, p99 time.Duration) {
	var stop atomic.Bool
	var wg sync.WaitGroup
	times, began := make([][]time.Duration, 64), time.Now()
	for caller := range times {
		wg.Go(func() {
			for i := 0; !stop.Load(); i++ {
				sent := time.Now()
				_, err := c.acme.Put(c.t.Context(), fmt.Appendf(nil, "a/%d/%d", caller, i%100), make([]byte, 100), client.PutOptions{})
				if err != nil {
					c.t.Error(err)
					return
				}
				times[caller] = append(times[caller], time.Since(sent))
			}
		})
	}
	work()
	stop.Store(true)
	wg.Wait()
	all := slices.Sorted(slices.Values(slices.Concat(times...)))
	return float64(len(all)) / time.Since(began).Seconds(), all[len(all)*99/100]
}

// TestCost prints the figures of `make bench-backup`. Values are random and have 1 KiB.
func TestCost(t *testing.T) {
	small, large := flagValue[int]("small-mib")<<10, flagValue[int]("large-mib")<<10
	if small == 0 || large <= small {
		t.Skip("needs -small-mib and a higher -large-mib")
	}
	c := newCluster(t, 3)
	c.fill(0, small, 1, 1<<10)
	first := c.backUp("dir:"+t.TempDir(), "--rate", "0")

	c.fill(small, large, 1, 1<<10)
	to := "dir:" + t.TempDir()
	full := c.backUp(to, "--rate", "0")
	t.Logf("%d MiB take %d ms, %d MiB take %d ms: %.2f of the time for each byte (target: 1)", small>>10, first.TookMs,
		large>>10, full.TookMs, float64(full.TookMs)/float64(large)/(float64(first.TookMs)/float64(small)))
	t.Logf("peak memory of the command: %d MiB (target: below 256)", full.state.SysUsage().(*syscall.Rusage).Maxrss>>10)

	c.fill(0, large, 100, 1<<10)
	next := c.backUp(to, "--rate", "0")
	t.Logf("an incremental run after 1 %% of changes: %.1f %% of the time (target: 10), %.1f %% of the bytes (target: 3)",
		100*float64(next.TookMs)/float64(full.TookMs), 100*float64(next.Bytes)/float64(full.Bytes))

	var args []string
	if rate := flagValue[string]("rate"); rate != "" {
		args = []string{"--rate", rate}
	}
	alone := func() { time.Sleep(min(20*time.Second, time.Duration(large>>10)*100*time.Millisecond)) }
	before, beforeP99 := c.putsDuring(alone)
	during, duringP99 := c.putsDuring(func() { full = c.backUp("dir:"+t.TempDir(), args...) })
	after, afterP99 := c.putsDuring(alone)
	t.Logf("puts during a full run of %d ms: %.2f of their rate (target: 0.8), %.2f of their p99 (target: at most 2)",
		full.TookMs, 2*during/(before+after), 2*float64(duringP99)/float64(beforeP99+afterP99))
}
