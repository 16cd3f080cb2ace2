package seedtest

import (
	"cmp"
	"os"

	"github.com/cespare/xxhash/v2"
)

// For returns the seed of the test with this name. Different names get unrelated seeds.
func For(name string) uint64 {
	return xxhash.Sum64String(cmp.Or(os.Getenv("VIPKV_SEED"), "1")+" "+name) >> 32
}
