package bubble_test

import (
	"crypto/rand"
	"fmt"
	"testing"
	"time"

	"github.com/vipkv/vipkv/chaos/bubble"
	"github.com/vipkv/vipkv/chaos/bubble/bubbletest"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/node"
	"github.com/vipkv/vipkv/raftstore/engine"
	"github.com/vipkv/vipkv/raftstore/engine/faultfs"
)

// tenantBytes sums up the sizes of all ranges but the system range, by their own counters.
func tenantBytes(t *testing.T, c *bubble.Cluster) (sum uint64) {
	t.Helper()
	ranges, err := c.Ranges(t.Context())
	must(t, err)
	for _, r := range ranges[1:] { // the first is the system range
		sum += r.Bytes
	}
	return sum
}

// Deleted and replaced data is removed from the disks without a command, and the rest stays readable.
func TestDeletedDataGivesSpaceBack(t *testing.T) {
	const keys, value = 600, 32 << 10
	inBubble(t, func(t *testing.T) {
		o := options(t)
		o.UntrackedDisks = true
		c, err := bubble.New(t.Context(), 3, o)
		must(t, err)
		acme, err := c.Tenant(t.Context(), "acme")
		must(t, err)
		key := func(i int) []byte { return fmt.Appendf(nil, "key%04d", i) }
		body := make([]byte, value)
		for i := range keys {
			_, _ = rand.Read(body) // never fails
			_, err := acme.Put(t.Context(), key(i), body, client.PutOptions{})
			must(t, err)
		}
		time.Sleep(2 * time.Second) // until all nodes have reported the size
		full, before := tenantBytes(t, c), take(t, c)
		for i := range keys {
			if i%10 != 0 {
				_, err := acme.Delete(t.Context(), key(i), client.DeleteOptions{})
				must(t, err)
			}
		}
		time.Sleep(10 * time.Minute)
		if kept := tenantBytes(t, c); kept < full {
			t.Errorf("%d of %d bytes are left while the past can still be read", kept, full)
		}
		time.Sleep(10 * time.Minute)
		if left := tenantBytes(t, c); left > full/8 {
			t.Errorf("%d of %d bytes are left, but only a tenth of the keys", left, full)
		}
		t.Logf("the disks held %d bytes, and %d after that", before.disk, take(t, c).disk)
		page, err := acme.ScanPage(t.Context(), client.ScanOptions{Limit: keys, KeysOnly: true})
		must(t, err)
		if len(page.Items) != keys/10 {
			t.Errorf("%d keys are left", len(page.Items))
		}
		must(t, c.Close())
	})
}

// All disks are full, and half of the data is deleted. Soon after the history window has passed, writes are accepted
// again, without a restart.
func TestFullDisksTakeDataAgainAfterDeletes(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		o := options(t)
		o.UntrackedDisks = true
		o.Tune = func(n *node.Tunables) { n.DiskReserveBytes, n.History = 110<<20, 2*time.Minute }
		disks := map[int]engine.FS{}
		o.WrapFS = func(n int, fs engine.FS) engine.FS {
			if disks[n] == nil {
				disks[n] = faultfs.NewSmallFS(fs, 2*bubbletest.SmallDisk)
			}
			return disks[n]
		}
		c, err := bubble.New(t.Context(), 3, o)
		must(t, err)
		store, err := c.Tenant(t.Context(), "full")
		must(t, err)
		f := &bubbletest.Filler{T: t, Store: store}
		f.Fill(2 * bubbletest.SmallDisk / bubbletest.BigValue)
		for half := f.Acked / 2; f.First < half; f.First++ {
			_, err := store.Delete(t.Context(), f.Key(f.First), client.DeleteOptions{})
			must(t, err)
		}
		f.Refused(f.Put())
		began := time.Now()
		for err = f.Put(); err != nil; err = f.Put() {
			f.Refused(err)
			if time.Since(began) > 4*time.Minute {
				t.Fatalf("no space 4 minutes after half of the data was deleted: %v", err)
			}
			time.Sleep(10 * time.Second)
		}
		t.Logf("new data is accepted %v after half of it was deleted", time.Since(began))
		f.ReadAll()
		must(t, c.Close())
	})
}
