package keymap

import (
	"context"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

func TestFoldKeepsTheTotalAndAHeavyEntry(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		limit, light := rapid.IntRange(8, 30).Draw(t, "limit"), 0.0
		var entries []*vipkvpb.KeyLoad
		for _, k := range rapid.SliceOfN(rapid.IntRange(0, 200), 1, 200).Draw(t, "keys") {
			entries, light = append(entries, &vipkvpb.KeyLoad{First: fmt.Append(nil, k), Load: float64(1 + k%7)}), light+float64(1+k%7)
		}
		folded, total := Fold(append(entries, &vipkvpb.KeyLoad{First: []byte("5-hot"), Load: light}), limit), 0.0
		for _, e := range folded {
			total += e.Load
		}
		alone := slices.ContainsFunc(folded, func(e *vipkvpb.KeyLoad) bool { return string(e.First) == "5-hot" && e.Last == nil })
		if len(folded) > limit || math.Abs(total-2*light) > 1e-6 || !alone || !slices.IsSortedFunc(folded, Compare) {
			t.Fatalf("folded: %v", folded)
		}
	})
}

type memory map[string][]byte

func (memory) Available() bool { return true }

func (m memory) Write(_ context.Context, mutations ...*vipkvpb.Mutation) error {
	for _, w := range mutations {
		m[string(w.Key)] = w.Value
	}
	return nil
}

func (m memory) Scan(_ context.Context, req *vipkvpb.ScanRequest) (*vipkvpb.ScanResponse, error) {
	page := &vipkvpb.ScanResponse{}
	for _, key := range slices.Sorted(maps.Keys(m)) {
		if key >= string(req.Start) && key < string(req.End) {
			page.Items = append(page.Items, &vipkvpb.Item{Key: []byte(key), Value: m[key]})
		}
	}
	return page, nil
}

// Two nodes report for half a minute, and then fall silent.
func TestColumnsAreMeansOfTheNodesSum(t *testing.T) {
	var now int64
	r := New(Config{Store: memory{}, NowMs: func() int64 { return now },
		Tenants: func(context.Context) (map[proto.TenantID]bool, error) { return map[proto.TenantID]bool{1: true}, nil }})
	for now = 5000; now < 120_000; now += 10_000 {
		for node := uint64(1); node <= 2 && now < 30_000; node++ {
			r.Report(node, &internalpb.LoadReport{IntervalMs: 1000, Keys: []*vipkvpb.KeyLoad{
				{First: keys.Plain(1, []byte("a/")), Load: 6}, {First: keys.Plain(keys.InternalTenant, nil), Load: 1}}})
		}
		if err := r.record(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	for step, want := range map[int64][]float64{10_000: {12, 12, 12}, 60_000: {6}, 900_000: {3}} {
		resp, err := r.KeyMap(t.Context(), &vipkvpb.KeyMapRequest{StepMs: step})
		var got []float64
		for _, c := range resp.GetColumns() {
			for _, k := range c.Keys {
				got = append(got, k.Load)
			}
		}
		if err != nil || !slices.Equal(got, want) {
			t.Errorf("step %d: %v, %v; want %v", step, got, err, want)
		}
	}
	if _, err := r.KeyMap(t.Context(), &vipkvpb.KeyMapRequest{StepMs: 7}); err == nil {
		t.Error("a step of 7 ms was accepted")
	}
}

func TestDeletedTenantsKeysAreNotShown(t *testing.T) {
	now, tenants := int64(5000), map[proto.TenantID]bool{1: true, 2: true}
	r := New(Config{Store: memory{}, NowMs: func() int64 { return now },
		Tenants: func(context.Context) (map[proto.TenantID]bool, error) { return maps.Clone(tenants), nil }})
	r.Report(1, &internalpb.LoadReport{IntervalMs: 1000, Keys: []*vipkvpb.KeyLoad{
		{First: keys.Plain(1, []byte("kept")), Last: keys.Plain(2, []byte("secret-a")), Load: 1},
		{First: keys.Plain(2, []byte("secret-b")), Load: 2},
		{First: keys.Plain(2, []byte("secret-c")), Last: keys.Plain(2, []byte("secret-d")), Load: 4}}})
	if err := r.record(t.Context()); err != nil {
		t.Fatal(err)
	}
	for _, secrets := range []int{4, 0} {
		resp, err := r.KeyMap(t.Context(), &vipkvpb.KeyMapRequest{StepMs: 10_000})
		if err != nil {
			t.Fatal(err)
		}
		names, load := "", 0.0
		for _, k := range resp.Columns[0].Keys {
			names, load = names+string(k.First)+string(k.Last), load+k.Load
		}
		if strings.Count(names, "secret") != secrets || !strings.Contains(names, "kept") || load != 7 {
			t.Errorf("want %d keys of tenant 2, and all load: %v", secrets, resp)
		}
		delete(tenants, 2)
		now += tenantsKeepMs
	}
}
