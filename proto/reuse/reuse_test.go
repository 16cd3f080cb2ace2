package reuse

import (
	"bytes"
	"testing"

	"github.com/vipkv/vipkv/proto/invariant"
)

func TestFreedBuffersShowNothing(t *testing.T) {
	var pool Buffers
	wiped := []byte{0}
	if invariant.Costly {
		wiped[0] = poison
	}
	for _, n := range []int{0, pooledBytesMin - 1, pooledBytesMin, stepBytes, stepBytes + 1, pooledBytesMax, pooledBytesMax + 1} {
		b, owner := pool.Get(n)
		if pooled := pooledBytesMin <= n && n <= pooledBytesMax; len(b) != 0 || cap(b) != n || pooled != (owner != nil) {
			t.Fatalf("Get(%d) has the length %d, the capacity %d and the owner %p", n, len(b), cap(b), owner)
		}
		b = append(b, bytes.Repeat([]byte("s"), n)...)
		if owner.Free(); owner != nil && (bytes.Count(b, wiped) != n || len(owner.bytes) >= n+stepBytes) {
			t.Errorf("a freed buffer for %d bytes has %d, and begins with %.8q", n, len(owner.bytes), b)
		}
	}
}

func TestSecondFreePanics(t *testing.T) {
	_, owner := new(Buffers).Get(stepBytes)
	owner.Free()
	defer func() {
		if recover() == nil {
			t.Error("the pool has the buffer twice")
		}
	}()
	owner.Free()
}
