package traffic

import (
	"bytes"
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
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
		got[fmt.Sprint(keys.TenantOf(p.prefix), " ", string(p.prefix[keys.TenantLength+1:]))] = p.share
	}
	if want := map[string]float64{"7 cart/eu/": 0.5, "7 cart/counter": 0.2, "7 user:": 0.2, "7 ": 0.09, "8 ": 0.01}; !maps.Equal(got, want) {
		t.Errorf("shares %v, want %v", got, want)
	}
}

func TestLoadStaysWithItsTenantAndKind(t *testing.T) {
	for _, commands := range []int{5, 200} { // too few samples to judge, and enough
		c := &counter{}
		for i := range commands {
			c.sample(&Command{Key: keys.Plain(7, fmt.Append(nil, "cart/", i)), Write: true})
			c.sample(&Command{Key: keys.Plain(8, fmt.Append(nil, "user/", i))})
		}
		c.collect(1, time.Second)
		m := &Meter{}
		m.ranges.Store(proto.RangeID(1), c)
		loads := m.KeyLoads(&vipkvpb.RangeLoad{RangeId: 1, Reads: 50, Writes: 10, ReadLoad: 10, WriteLoad: 10, ReadBytes: 500},
			keys.TenantPrefix(3))
		if len(loads) != 2 || keys.TenantOf(loads[0].First) != 7 || loads[0].Writes != 10 || loads[0].Reads != 0 ||
			keys.TenantOf(loads[1].First) != 8 || loads[1].Reads != 50 || loads[1].Bytes != 500 {
			t.Errorf("%d commands: %v", commands, loads)
		}
	}
}

func TestManyLightTenantsShareAnEntry(t *testing.T) {
	var samples [][]byte
	for i := range 100 {
		samples = append(samples, keys.Plain(proto.TenantID(i+1), []byte("k")))
	}
	shares := prefixShares(samples)
	divideByKind(shares, samples, make([]extent, len(samples)))
	if len(shares) != 1 || keys.TenantOf(shares[0].last) != 100 || shares[0].reads != 1 {
		t.Errorf("shares: %v", shares)
	}
}
