// Package reuse recycles memory that has held tenants' data. Such memory has one owner at a time, who wipes it before the next
// one gets it.
package reuse

import (
	"sync"

	"github.com/vipkv/vipkv/proto/invariant"
)

// poison is neither a tag of a protocol buffer, nor a part of a valid string, nor a kind of write in a batch.
const poison = 0xff

// Wipe overwrites bytes that their owner has finished with. Zeros could pass for data, so a build with assertions writes poison,
// which makes a late reader fail.
func Wipe(b []byte) {
	if !invariant.Costly {
		clear(b)
		return
	}
	for i := range b {
		b[i] = poison
	}
}

// An answer is charged for its length while it waits for its client. The sizes of buffers therefore rise in small steps, so that
// none holds much more than its charge.
const (
	stepBytes      = 512
	pooledBytesMin = stepBytes / 2
	pooledBytesMax = 32 << 10
)

// Buffers is a pool of buffers. The zero value is empty, and safe for concurrent use.
type Buffers struct {
	bySize [pooledBytesMax / stepBytes]sync.Pool // of *Buffer
}

// Buffer is the ownership of the memory that Get has returned.
type Buffer struct {
	bytes []byte
	pool  *sync.Pool // nil while the buffer is free
}

// Get returns an empty slice with a capacity of n bytes, which is valid until owner.Free. owner is nil for a size that is not
// pooled.
func (p *Buffers) Get(n int) (b []byte, owner *Buffer) {
	if n < pooledBytesMin || n > pooledBytesMax {
		return make([]byte, 0, n), nil
	}
	class := (n - 1) / stepBytes
	owner, ok := p.bySize[class].Get().(*Buffer)
	if !ok {
		owner = &Buffer{bytes: make([]byte, (class+1)*stepBytes)}
	}
	owner.pool = &p.bySize[class]
	return owner.bytes[:0:n], owner
}

// Free wipes the buffer and returns it to its pool. It does nothing if b is nil. A buffer that is never freed is left to the
// garbage collector.
func (b *Buffer) Free() {
	if b == nil {
		return
	}
	pool := b.pool
	if b.pool = nil; pool == nil {
		invariant.Broken("a buffer is freed twice")
	}
	Wipe(b.bytes)
	pool.Put(b)
}
