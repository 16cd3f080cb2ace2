package main

import (
	"testing"

	"github.com/klauspost/compress/zstd"
)

// Large values repeated the same 4 KiB of random bytes, so nodes compressed them and wrote far less than was measured.
func TestLargeBenchValuesDoNotCompress(t *testing.T) {
	encoder, err := zstd.NewWriter(nil)
	if err != nil {
		t.Fatal(err)
	}
	for _, size := range []int{4 << 10, 16 << 10, 1 << 20} {
		if n := len(encoder.EncodeAll(benchValue(size), nil)); n < size {
			t.Errorf("a value of %d bytes was compressed to %d", size, n)
		}
	}
}
