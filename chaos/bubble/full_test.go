package bubble_test

import (
	"testing"

	"github.com/vipkv/vipkv/chaos/bubble"
	"github.com/vipkv/vipkv/chaos/bubble/bubbletest"
	"github.com/vipkv/vipkv/kv/node"
	"github.com/vipkv/vipkv/raftstore/engine"
	"github.com/vipkv/vipkv/raftstore/engine/faultfs"
)

// The disks of all three nodes are full at the same time: first with the cluster's own data, then to the last byte
// with foreign data. Reads and deletes must work, nodes must start, and no acknowledged write may be lost. As soon as
// there is space, writes are accepted again.
func TestDisksFullTogether(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		disks := map[int]*faultfs.SmallFS{}
		o := options(t)
		o.UntrackedDisks = true
		o.Tune = func(n *node.Tunables) { n.DiskReserveBytes = bubbletest.SmallReserve }
		o.WrapFS = func(n int, fs engine.FS) engine.FS {
			if disks[n] == nil {
				disks[n] = faultfs.NewSmallFS(fs, bubbletest.SmallDisk)
			}
			return disks[n]
		}
		c, err := bubble.New(t.Context(), 3, o)
		must(t, err)
		store, err := c.Tenant(t.Context(), "full")
		must(t, err)
		f := &bubbletest.Filler{T: t, Store: store}
		f.Fill(bubbletest.SmallDisk / bubbletest.BigValue)
		f.Check("the disks are nearly full")
		for n := 1; n <= 3; n++ {
			must(t, c.Stop(n))
			must(t, disks[n].Fill(0))
		}
		for n := 1; n <= 3; n++ {
			must(t, c.Start(n))
			must(t, disks[n].Fill(bubbletest.SmallReserve/3)) // fill the space that the start has freed
		}
		f.Check("the nodes were started on full disks")
		for n := 1; n <= 3; n++ { // now without the ballast, which the first start used up
			must(t, c.Stop(n))
			must(t, c.Start(n))
			must(t, disks[n].Fill(bubbletest.SmallReserve/3))
		}
		f.Check("the nodes were started again")

		for _, d := range disks {
			d.Grow(bubbletest.SmallDisk)
		}
		f.WaitForSpace()
		f.ReadAll()
		must(t, c.Close())
	})
}
