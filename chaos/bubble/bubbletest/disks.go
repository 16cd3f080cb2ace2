package bubbletest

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

// The size of a small disk, the reserve of its node, and the size of a Filler's values.
const (
	SmallDisk    = 160 << 20
	SmallReserve = 48 << 20
	BigValue     = 512 << 10
)

// SmallDisks are the disks of a cluster, by node.
type SmallDisks map[int]*faultfs.SmallFS

// Amend gives each node one of these disks.
func (d SmallDisks) Amend(o *bubble.Options) {
	o.UntrackedDisks, o.Tune = true, func(n *node.Tunables) { n.DiskReserveBytes = SmallReserve }
	o.WrapFS = func(n int, fs engine.FS) engine.FS {
		d[n] = faultfs.NewSmallFS(fs, 4*SmallDisk)
		return d[n]
	}
}

// Leave fills all disks until so many bytes are free above the reserve.
func (d SmallDisks) Leave(t *testing.T, bytes uint64) {
	for _, disk := range d {
		must(t, disk.Fill(SmallReserve+bytes))
	}
	time.Sleep(2 * time.Second)
}

// Room returns the least that a disk has free above the reserve.
func (d SmallDisks) Room(t *testing.T) (least int64) {
	least = 4 * SmallDisk
	for _, disk := range d {
		usage, err := disk.GetDiskUsage("")
		must(t, err)
		least = min(least, int64(usage.AvailBytes)-SmallReserve)
	}
	return least
}

// Filler writes values until the disks are full, and checks that the acknowledged ones can be read.
type Filler struct {
	T     *testing.T
	Store *client.Client
	Acked int // keys from First up to Acked exist, those below First are deleted
	First int
}

// Key returns the key of the value i.
func (f *Filler) Key(i int) []byte { return fmt.Appendf(nil, "key%06d", i) }

// Value returns the value i.
func (f *Filler) Value(i int) []byte {
	seed := uint64(i)*0x9e3779b97f4a7c15 + 1
	v := make([]byte, BigValue)
	for j := range v { // xorshift, so that the value cannot be compressed
		seed ^= seed << 13
		seed ^= seed >> 7
		seed ^= seed << 17
		v[j] = byte(seed)
	}
	return v
}

// Put writes the next value. It takes some time, as on a real disk.
func (f *Filler) Put() error {
	time.Sleep(50 * time.Millisecond)
	_, err := f.Store.Put(f.T.Context(), f.Key(f.Acked), f.Value(f.Acked), client.PutOptions{})
	if err == nil {
		f.Acked++
	}
	return err
}

// Fill writes values until one is refused for lack of disk space. It fails the test if most values are accepted.
func (f *Filler) Fill(most int) {
	f.T.Helper()
	for n := range most {
		if err := f.Put(); err != nil {
			f.Refused(err)
			f.T.Logf("%d values of %d KiB were accepted", n, BigValue>>10)
			return
		}
	}
	f.T.Fatalf("%d values were accepted, and the disks are full", most)
}

// Refused requires that err names at least two full disks.
func (f *Filler) Refused(err error) {
	f.T.Helper()
	var full *rpcerr.DiskFullError
	if !errors.As(err, &full) || len(full.StoreIds) < 2 {
		f.T.Fatalf("a write without disk space was answered with: %v", err)
	}
}

// Check reads everything, deletes one key, and expects that a new value is refused: at once, or as soon as new
// leaders know the free space of the other nodes.
func (f *Filler) Check(when string) {
	f.T.Helper()
	f.T.Log(when)
	f.ReadAll()
	_, err := f.Store.Delete(f.T.Context(), f.Key(f.First), client.DeleteOptions{})
	must(f.T, err)
	f.First++
	f.Fill(10)
}

// ReadAll checks all acknowledged values and deletions.
func (f *Filler) ReadAll() {
	f.T.Helper()
	for i := range f.Acked {
		item, err := f.Store.Get(f.T.Context(), f.Key(i))
		switch {
		case i < f.First && !errors.Is(err, client.ErrNotFound):
			f.T.Fatalf("key %d was deleted, and reading it gives: %v", i, err)
		case i >= f.First && (err != nil || !bytes.Equal(item.Value, f.Value(i))):
			f.T.Fatalf("key %d does not have its acknowledged value: %v", i, err)
		}
	}
}

// WaitForSpace requires that a value is accepted within a minute.
func (f *Filler) WaitForSpace() {
	f.T.Helper()
	began := time.Now()
	for err := f.Put(); err != nil; err = f.Put() {
		f.Refused(err)
		if time.Since(began) > time.Minute {
			f.T.Fatalf("there has been space for a minute: %v", err)
		}
	}
	f.T.Logf("new data is accepted %v after there was space", time.Since(began))
}
