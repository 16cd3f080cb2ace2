package traffic

import (
	"bytes"
	"fmt"
	"maps"
	"slices"
	"testing"

	"github.com/vipkv/vipkv/proto/keys"
)

func TestPrefixShares(t *testing.T) {
	var samples [][]byte
	add := func(n int, key func(i int) string) {
		for i := range n {
			samples = append(samples, keys.Plain(7, []byte(key(i))))
		}
	}
	add(50, func(i int) string { return fmt.Sprint("cart/eu/", i) })
	add(20, func(int) string { return "cart/counter" })
	add(20, func(i int) string { return fmt.Sprint("user:", i, ":name") })
	add(9, func(i int) string { return fmt.Sprint("plain", i) })
	samples = append(samples, keys.Plain(8, []byte("rare")))
	slices.SortFunc(samples, bytes.Compare)
	got := map[string]float64{}
	for _, p := range prefixShares(samples) {
		got[string(p.prefix[keys.TenantLength+1:])] = p.share
	}
	if want := map[string]float64{"cart/eu/": 0.5, "cart/counter": 0.2, "user:": 0.2, "": 0.09}; !maps.Equal(got, want) {
		t.Errorf("shares %v, want %v", got, want)
	}
}
