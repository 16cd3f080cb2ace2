package usage_test

import (
	"fmt"
	"reflect"
	"slices"
	"testing"

	gproto "google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"github.com/vipkv/vipkv/kv/tenant/usage"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// Copying all days leaves the larger total under each key of the selected tenants, and changes nothing else.
func TestCopyKeepsTheLargerTotals(t *testing.T) {
	names := []string{"a", "a-b", "a.c", "a0", "b"} // their keys sort differently than they do
	rapid.Check(t, func(rt *rapid.T) {
		selected := rapid.SliceOfN(rapid.SampledFrom(names), 0, 3).Draw(rt, "selected")
		from, to, want := &store{values: map[string][]byte{}}, &store{values: map[string][]byte{}}, map[string][]byte{}
		put := func(values map[string][]byte, key string, units uint64) {
			if units > 0 {
				values[key], _ = gproto.Marshal(&internalpb.UsageRecord{Units: units})
			}
		}
		processes := rapid.SampledFrom([]int{1, 1, 2, 18, 24}).Draw(rt, "processes") // many need several pages
		for _, hour := range []int{240, 263, 480} {
			for i := range len(names) * processes {
				name := names[i%len(names)]
				key := fmt.Sprintf("usage/%08d/%s/0000000001/p%d", hour, name, i)
				theirs, ours := 7-rapid.Uint64Max(7).Draw(rt, "theirs"), rapid.Uint64Max(7).Draw(rt, "ours")
				put(from.values, key, theirs)
				put(to.values, key, ours)
				if len(selected) == 0 || slices.Contains(selected, name) {
					ours = max(ours, theirs)
				}
				put(want, key, ours)
			}
		}
		for day, cursor := uint32(1), []byte(nil); day != 0; {
			page, err := usage.ReadDay(t.Context(), from, day, selected, cursor)
			for _, item := range page.Items {
				item.ExpiresMs = 2
			}
			if err == nil {
				err = usage.Merge(t.Context(), to, page.Items, 1)
			}
			if err != nil {
				rt.Fatal(err)
			}
			if cursor = page.Cursor; len(cursor) == 0 {
				day = page.NextDay
			}
		}
		if !reflect.DeepEqual(to.values, want) {
			rt.Fatalf("have %v, want %v", to.values, want)
		}
	})
}
