package engine

import (
	"reflect"
	"runtime"
	"testing"
)

// The test also notices if Pebble changes the constructor that newCache links to.
func TestShardsFollowTheSizeOfTheCache(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(0))
	for _, c := range []struct{ threads, mebibytes, shards int }{{2, 8, 4}, {2, 544, 8}, {32, 544, 34}, {64, 544, 34}, {64, 8192, 256}} {
		runtime.GOMAXPROCS(c.threads)
		cache := newCache(int64(c.mebibytes) << 20)
		if got := reflect.ValueOf(cache).Elem().FieldByName("shards").Len(); got != c.shards || cache.MaxSize() != int64(c.mebibytes)<<20 {
			t.Errorf("%+v: %d shards with %d bytes", c, got, cache.MaxSize())
		}
		cache.Unref()
	}
}
