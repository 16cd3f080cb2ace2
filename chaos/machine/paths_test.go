//go:build linux

package machine_test

import (
	"context"
	"net/http"
	"sync"
	"testing"
	"time"

	"github.com/vipkv/vipkv/chaos/machine"
	"github.com/vipkv/vipkv/chaos/measure"
)

// workers is the number that a large server has. A small test machine would have only one.
const workers = 8

// watchPaths samples the metrics of the present nodes, which each restart resets. The function that it returns fails the
// test unless several workers were busy at once, the log was written directly, and commands have waited for the disk.
func watchPaths(t *testing.T, c *machine.Cluster) (check func()) {
	ctx, stop := context.WithCancel(t.Context())
	var addresses []string
	for _, n := range c.Nodes() {
		addresses = append(addresses, c.HTTP(n))
	}
	highest := map[string]float64{}
	var sampler sync.WaitGroup
	sampler.Go(func() {
		for i := 0; ctx.Err() == nil; i++ {
			brief, cancel := context.WithTimeout(ctx, time.Second)
			values, _ := measure.Scrape(brief, http.DefaultTransport, addresses[i%len(addresses)]) // a fault may have hit the node
			for name, value := range values {
				highest[name] = max(highest[name], value)
			}
			<-brief.Done()
			cancel()
		}
	})
	return func() {
		stop()
		sampler.Wait()
		least := map[string]float64{"vipkv_raftstore_workers": workers, "vipkv_raftstore_awake_workers": workers / 2,
			"vipkv_store_direct_syncs_total": 1}
		if *set.faults == "" { // a short run may find all data in memory
			least["vipkv_store_disk_waits_total"] = 1
		}
		for name, want := range least {
			t.Logf("%s reached %v", name, highest[name])
			if highest[name] < want {
				t.Errorf("void: %s stayed below %v", name, want)
			}
		}
	}
}
