package bubble_test

import (
	"bytes"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/vipkv/vipkv/chaos/bubble"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/node"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/raftstore/engine"
	"github.com/vipkv/vipkv/raftstore/engine/faultfs"
)

const (
	smallDisk    = 160 << 20
	smallReserve = 48 << 20
	bigValue     = 512 << 10
)

// The disks of all three nodes are full at the same time: first with the cluster's own data, then to the last byte
// with foreign data. Reads and deletes must work, nodes must start, and no acknowledged write may be lost. As soon as
// there is space, writes are accepted again.
func TestDisksFullTogether(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		disks := map[int]*faultfs.SmallFS{}
		o := options(t)
		o.UntrackedDisks = true
		o.Tune = func(n *node.Tunables) { n.DiskReserveBytes = smallReserve }
		o.WrapFS = func(n int, fs engine.FS) engine.FS {
			if disks[n] == nil {
				disks[n] = faultfs.NewSmallFS(fs, smallDisk)
			}
			return disks[n]
		}
		c, err := bubble.New(t.Context(), 3, o)
		must(t, err)
		store, err := c.Tenant(t.Context(), "full")
		must(t, err)
		f := &filler{t: t, store: store}
		f.fill(smallDisk / bigValue)
		f.check("the disks are nearly full")
		for n := 1; n <= 3; n++ {
			must(t, c.Stop(n))
			must(t, disks[n].Fill(0))
		}
		for n := 1; n <= 3; n++ {
			must(t, c.Start(n))
			must(t, disks[n].Fill(smallReserve/3)) // fill the space that the start has freed
		}
		f.check("the nodes were started on full disks")
		for n := 1; n <= 3; n++ { // now without the ballast, which the first start used up
			must(t, c.Stop(n))
			must(t, c.Start(n))
			must(t, disks[n].Fill(smallReserve/3))
		}
		f.check("the nodes were started again")

		for _, d := range disks {
			d.Grow(smallDisk)
		}
		f.waitForSpace()
		f.readAll()
		must(t, c.Close())
	})
}

// filler writes values until the disks are full, and checks that the acknowledged ones can be read.
type filler struct {
	t     *testing.T
	store *client.Client
	acked int // keys from first up to acked exist, those below first are deleted
	first int
}

func (f *filler) key(i int) []byte { return fmt.Appendf(nil, "key%06d", i) }

func (f *filler) value(i int) []byte {
	seed := uint64(i)*0x9e3779b97f4a7c15 + 1
	v := make([]byte, bigValue)
	for j := range v { // xorshift, so that the value cannot be compressed
		seed ^= seed << 13
		seed ^= seed >> 7
		seed ^= seed << 17
		v[j] = byte(seed)
	}
	return v
}

// put writes the next value. It takes some time, as on a real disk.
func (f *filler) put() error {
	time.Sleep(50 * time.Millisecond)
	_, err := f.store.Put(f.t.Context(), f.key(f.acked), f.value(f.acked), client.PutOptions{})
	if err == nil {
		f.acked++
	}
	return err
}

// fill writes values until one is refused for lack of disk space. It fails the test if most values are accepted.
func (f *filler) fill(most int) {
	f.t.Helper()
	for n := range most {
		if err := f.put(); err != nil {
			f.refused(err)
			f.t.Logf("%d values of %d KiB were accepted", n, bigValue>>10)
			return
		}
	}
	f.t.Fatalf("%d values were accepted, and the disks are full", most)
}

func (f *filler) refused(err error) {
	f.t.Helper()
	var full *rpcerr.DiskFullError
	if !errors.As(err, &full) || len(full.StoreIds) < 2 {
		f.t.Fatalf("a write without disk space was answered with: %v", err)
	}
}

// check reads everything, deletes one key, and expects that a new value is refused: at once, or as soon as new
// leaders know the free space of the other nodes.
func (f *filler) check(when string) {
	f.t.Helper()
	f.t.Log(when)
	f.readAll()
	_, err := f.store.Delete(f.t.Context(), f.key(f.first), client.DeleteOptions{})
	must(f.t, err)
	f.first++
	f.fill(10)
}

func (f *filler) readAll() {
	f.t.Helper()
	for i := range f.acked {
		item, err := f.store.Get(f.t.Context(), f.key(i))
		switch {
		case i < f.first && !errors.Is(err, client.ErrNotFound):
			f.t.Fatalf("key %d was deleted, and reading it gives: %v", i, err)
		case i >= f.first && (err != nil || !bytes.Equal(item.Value, f.value(i))):
			f.t.Fatalf("key %d does not have its acknowledged value: %v", i, err)
		}
	}
}

func (f *filler) waitForSpace() {
	f.t.Helper()
	began := time.Now()
	for err := f.put(); err != nil; err = f.put() {
		f.refused(err)
		if time.Since(began) > time.Minute {
			f.t.Fatalf("there has been space for a minute: %v", err)
		}
	}
	f.t.Logf("new data is accepted %v after there was space", time.Since(began))
}
