package slab_test

import (
	"bytes"
	"fmt"
	"runtime"
	"runtime/metrics"
	"testing"

	"pgregory.net/rapid"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/txn/slab"
)

func key(tenant proto.TenantID, n int) []byte { return keys.Plain(tenant, fmt.Append(nil, n)) }

func has(c *slab.Cache, key []byte) bool {
	_, found := c.Get(nil, key)
	return found
}

// A cache of any size returns the last value of a key or nothing, keeps what was just stored, and stays in its bounds.
func TestCacheAgainstAMap(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		bytesMax, grown := rapid.SampledFrom([]int64{0, 7, 100, 1000, 9000, 1 << 20}).Draw(t, "size"), int64(0)
		c, model := slab.New(slab.Config{BytesMax: bytesMax, Grown: func(n int) { grown += int64(n) }}), map[string][]byte{}
		for step := range 300 {
			n := rapid.IntRange(0, 60).Draw(t, "key")
			k := key(proto.TenantID(n%3), n)
			if got, found := c.Get(nil, k); found && !bytes.Equal(got, model[string(k)]) {
				t.Fatalf("got %q, want %q", got, model[string(k)])
			}
			value := bytes.Repeat([]byte{byte(step)}, rapid.IntRange(0, 600).Draw(t, "length"))
			c.Put(k, value)
			model[string(k)] = value
			var stored []byte
			c.Update(k, func(old []byte) []byte { stored = bytes.Clone(old); return old })
			if len(k)+len(value) > c.EntryBytesMax() {
				value = nil
			}
			if !bytes.Equal(stored, value) {
				t.Fatalf("stored %d bytes, and found %d", len(value), len(stored))
			}
		}
		if c.Bytes() > bytesMax || c.Bytes() != grown {
			t.Fatalf("the cache has %d bytes of %d, and has reported %d", c.Bytes(), bytesMax, grown)
		}
	})
}

func TestEntriesThatAreReadStay(t *testing.T) {
	c, value := slab.New(slab.Config{BytesMax: 256 << 10}), make([]byte, 100)
	misses := 0
	for i := range 50_000 {
		if hot := key(1, -1-i%200); !has(c, hot) {
			misses++
			c.Put(hot, value)
		}
		c.Put(key(1, i), value)
	}
	if misses > 220 {
		t.Errorf("200 hot keys were missed %d times", misses)
	}
}

// Values that grow leave their old places behind. That must neither fill the cache nor evict the others.
func TestRewrittenValuesTakeNoRoom(t *testing.T) {
	c := slab.New(slab.Config{BytesMax: 16 << 20})
	c.Put(key(1, -1), []byte("quiet"))
	for i := range 100_000 {
		c.Put(key(1, i%100), make([]byte, 1+i/100%50*20))
	}
	if c.Bytes() > 3<<20 || !has(c, key(1, -1)) {
		t.Errorf("the cache has grown to %d bytes; it has the quiet key: %t", c.Bytes(), has(c, key(1, -1)))
	}
}

func TestCollectorScansLittle(t *testing.T) {
	heap := func() (scanned, live int64) {
		runtime.GC()
		s := []metrics.Sample{{Name: "/gc/scan/heap:bytes"}, {Name: "/gc/heap/live:bytes"}}
		metrics.Read(s)
		return int64(s[0].Value.Uint64()), int64(s[1].Value.Uint64())
	}
	const bytesMax = 16 << 20
	scannedBefore, liveBefore := heap()
	c, value := slab.New(slab.Config{BytesMax: bytesMax}), make([]byte, 130)
	for i := range 200_000 {
		c.Put(key(1, i), value)
	}
	scanned, live := heap()
	t.Logf("%d bytes are live, %d are scanned", live-liveBefore, scanned-scannedBefore)
	if scanned-scannedBefore > bytesMax/100 || live-liveBefore > bytesMax*21/20 || c.Bytes() < bytesMax*9/10 {
		t.Errorf("a cache of %d bytes reports %d", bytesMax, c.Bytes())
	}
}
