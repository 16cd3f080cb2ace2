package backups_test

import (
	"context"
	"flag"
	"fmt"
	"os"
	"syscall"
	"testing"
	"time"

	"github.com/vipkv/vipkv/chaos/measure"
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

// putsDuring measures the puts of 64 callers, while work runs.
func (c *cluster) putsDuring(work func()) measure.Tally {
	puts := measure.Load{Callers: 64}.During(c.t.Context(), func(ctx context.Context, call measure.Call) error {
		return second(c.acme.Put(ctx, fmt.Appendf(nil, "a/%d/%d", call.Caller, call.N%100), make([]byte, 100), client.PutOptions{}))
	}, work)
	must(c.t, puts.Err)
	return puts
}

// TestCost prints the figures of `make bench CASE=backup`. Values are random and have 1 KiB.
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
	without := c.putsDuring(alone)
	during := c.putsDuring(func() { full = c.backUp("dir:"+t.TempDir(), args...) })
	without.Add(c.putsDuring(alone))
	t.Logf("puts during a full run of %d ms: %.2f of their rate (target: 0.8), %.2f of their p99 (target: at most 2)",
		full.TookMs, during.Rate()/without.Rate(), during.Millis(0.99)/without.Millis(0.99))
}
