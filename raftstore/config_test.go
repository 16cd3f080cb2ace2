package raftstore_test

import (
	"testing"

	"github.com/vipkv/vipkv/raftstore"
)

// More CPUs give a store more workers. From two workers on, its limits stay the same in total.
func TestWorkersAndLimitsByCPUs(t *testing.T) {
	type totals struct{ workers, events, campaigns, cacheMiB, queueMiB int }
	for cpus, want := range map[int]totals{
		1:   {1, 16384, 256, 8, 64},
		2:   {1, 16384, 256, 8, 64},
		3:   {2, 32768, 512, 16, 128},
		12:  {4, 32768, 512, 16, 128},
		24:  {8, 32768, 512, 16, 128},
		32:  {8, 32768, 512, 16, 128},
		192: {8, 32768, 512, 16, 128},
	} {
		c := raftstore.ConfigFor(raftstore.WorkersFor(cpus))
		n := c.Workers
		got := totals{n, n * c.InboxMax, n * c.Core.CampaignsMax, n * c.Core.CacheBytesMax >> 20, c.Core.StoreQueueBytesMax >> 20}
		if got != want {
			t.Errorf("%d CPUs: %+v, want %+v", cpus, got, want)
		}
	}
}
