// Package tenanttest provides an in-memory tenant.SystemKV, and a conformance test suite for all implementations.
package tenanttest

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/vipkv/vipkv/kv/tenant"
	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// KV is an in-memory tenant.SystemKV. It has two optional hooks that inject errors. Every method first calls the Before
// hook, and fails if the hook returns an error. Commit calls the After hook once it has taken effect, and returns the
// hook's error.
type KV struct {
	Before func(ctx context.Context, method, key string) error
	After  func() error

	mu      sync.Mutex
	items   map[string]tenant.Item
	version uint64
}

// New returns an empty KV.
func New() *KV { return &KV{items: make(map[string]tenant.Item)} }

func (kv *KV) before(ctx context.Context, method, key string) error {
	if err := ctx.Err(); err != nil || kv.Before == nil {
		return err
	}
	return kv.Before(ctx, method, key)
}

// Get implements tenant.SystemKV.
func (kv *KV) Get(ctx context.Context, key string) ([]byte, uint64, bool, error) {
	if err := kv.before(ctx, "Get", key); err != nil {
		return nil, 0, false, err
	}
	kv.mu.Lock()
	defer kv.mu.Unlock()
	item, found := kv.items[key]
	return slices.Clone(item.Value), item.Version, found, nil
}

// Scan implements tenant.SystemKV.
func (kv *KV) Scan(ctx context.Context, prefix string) ([]tenant.Item, error) {
	return kv.ScanSpan(ctx, tenant.Span{Start: prefix, End: prefix + "\xff"})
}

// ScanSpan implements tenant.SystemKV. The hook Before sees it as Scan.
func (kv *KV) ScanSpan(ctx context.Context, s tenant.Span) ([]tenant.Item, error) {
	if err := kv.before(ctx, "Scan", s.Start); err != nil {
		return nil, err
	}
	kv.mu.Lock()
	defer kv.mu.Unlock()
	var items []tenant.Item
	for _, key := range slices.Sorted(maps.Keys(kv.items)) {
		if s.Start <= key && key < s.End && (s.Limit == 0 || len(items) < s.Limit) {
			item := kv.items[key]
			if item.Value = slices.Clone(item.Value); s.KeysOnly {
				item.Value = nil
			}
			items = append(items, item)
		}
	}
	return items, nil
}

// Commit implements tenant.SystemKV.
func (kv *KV) Commit(
	ctx context.Context, conditions []tenant.Condition, mutations []tenant.Mutation,
) error {
	if err := kv.before(ctx, "Commit", ""); err != nil {
		return err
	}
	kv.mu.Lock()
	defer kv.mu.Unlock()
	for i, c := range conditions {
		if actual := kv.items[c.Key].Version; actual != c.Version {
			return &rpcerr.ConditionFailedError{ConditionFailed: &vipkvpb.ConditionFailed{
				Index: uint32(i), ActualVersion: actual,
			}}
		}
	}
	seen := make(map[string]bool)
	for _, m := range mutations {
		if seen[m.Key] {
			return rpcerr.Invalid("mutations", "a key occurs twice")
		}
		seen[m.Key] = true
	}
	kv.version++
	for _, m := range mutations {
		if m.Delete {
			delete(kv.items, m.Key)
			continue
		}
		kv.items[m.Key] = tenant.Item{Key: m.Key, Value: slices.Clone(m.Value), Version: kv.version}
	}
	if kv.After != nil {
		return kv.After()
	}
	return nil
}

// RunSystemKV tests the properties that package tenant needs from a SystemKV. The function open must return an empty
// SystemKV. The tests run in virtual time, so that no timeout depends on the machine's speed.
func RunSystemKV(t *testing.T, open func(t *testing.T) tenant.SystemKV) {
	for name, test := range map[string]func(*testing.T, tenant.SystemKV){
		"GetAndCommit": getAndCommit, "Conditions": conditions, "Scan": scan, "RacingCommits": racingCommits,
		"EndedContext": endedContext, "ScanSpan": scanSpan,
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { test(t, open(t)) })
		})
	}
}

func scanSpan(t *testing.T, kv tenant.SystemKV) {
	mustCommit(t, kv, put("s/a", "1"), put("s/b", "2"), put("s/c", "3"), put("s/d", "4"))
	for span, want := range map[tenant.Span]string{
		{Start: "s/b", End: "s/d"}:                 "s/b=2 s/c=3",
		{Start: "s/", End: "s0", Limit: 3}:         "s/a=1 s/b=2 s/c=3",
		{Start: "s/c", End: "s0", KeysOnly: true}:  "s/c= s/d=",
		{Start: "s/d\x00", End: "s0", Limit: 1000}: "",
	} {
		items, err := kv.ScanSpan(t.Context(), span)
		var got []string
		for _, item := range items {
			got = append(got, item.Key+"="+string(item.Value))
		}
		if err != nil || strings.Join(got, " ") != want {
			t.Errorf("%+v: %q, %v; want %q", span, got, err, want)
		}
	}
}

func put(key, value string) tenant.Mutation {
	return tenant.Mutation{Key: key, Value: []byte(value)}
}

func remove(key string) tenant.Mutation { return tenant.Mutation{Key: key, Delete: true} }

func mustCommit(t *testing.T, kv tenant.SystemKV, mutations ...tenant.Mutation) {
	t.Helper()
	if err := kv.Commit(t.Context(), nil, mutations); err != nil {
		t.Fatal(err)
	}
}

// get returns a key's value and version. The version is 0 if the key does not exist.
func get(t *testing.T, kv tenant.SystemKV, key string) (string, uint64) {
	t.Helper()
	value, version, found, err := kv.Get(t.Context(), key)
	if err != nil {
		t.Fatal(err)
	}
	if found != (version != 0) {
		t.Fatalf("%s: found %v at version %d", key, found, version)
	}
	return string(value), version
}

func getAndCommit(t *testing.T, kv tenant.SystemKV) {
	if _, version := get(t, kv, "a"); version != 0 {
		t.Fatalf("a key that does not exist has version %d", version)
	}
	mustCommit(t, kv, put("a", "1"), put("empty", ""))
	value, first := get(t, kv, "a")
	if value != "1" {
		t.Fatalf("key a is %q, want 1", value)
	}
	if value, version := get(t, kv, "empty"); value != "" || version == 0 {
		t.Fatalf("a key with an empty value was read as %q at version %d", value, version)
	}
	mustCommit(t, kv, put("a", "2"))
	if value, second := get(t, kv, "a"); value != "2" || second <= first {
		t.Fatalf("key a is %q at version %d, want 2 at a version above %d", value, second, first)
	}
	mustCommit(t, kv, remove("a"), remove("never"))
	if _, version := get(t, kv, "a"); version != 0 {
		t.Fatal("a deleted key still exists")
	}
}

func conditions(t *testing.T, kv tenant.SystemKV) {
	mustCommit(t, kv, put("a", "1"), put("b", "1"))
	_, version := get(t, kv, "a")
	for _, c := range []struct {
		name       string
		conditions []tenant.Condition
		index      int // of the failing condition; -1: none fails
	}{
		{"expected absent, but exists", []tenant.Condition{{Key: "a"}}, 0},
		{"second condition fails", []tenant.Condition{{Key: "x"}, {Key: "a"}}, 1},
		{"wrong version", []tenant.Condition{{Key: "x"}, {Key: "a", Version: version + 1}}, 1},
		{"expected a version, but absent", []tenant.Condition{{Key: "x", Version: version}}, 0},
		{"all hold", []tenant.Condition{{Key: "x"}, {Key: "a", Version: version}}, -1},
	} {
		mutations := []tenant.Mutation{put("b", c.name), put("new "+c.name, "")}
		err := kv.Commit(t.Context(), c.conditions, mutations)
		var failed *rpcerr.ConditionFailedError
		switch {
		case c.index < 0 && err != nil, c.index >= 0 && !errors.As(err, &failed):
			t.Fatalf("%s: %v", c.name, err)
		case failed != nil && int(failed.Index) != c.index:
			t.Fatalf("%s: condition %d failed, want %d", c.name, failed.Index, c.index)
		}
		b, _ := get(t, kv, "b")
		_, added := get(t, kv, "new "+c.name)
		if wrote := c.index < 0; (b == c.name) != wrote || (added != 0) != wrote {
			t.Fatalf("%s: want written=%v, but b is %q and the new key has version %d",
				c.name, wrote, b, added)
		}
	}
}

func scan(t *testing.T, kv tenant.SystemKV) {
	var want []string
	for batch := range 5 { // enough keys to need several pages in any implementation
		mutations := []tenant.Mutation{
			put(fmt.Sprintf("o%d", batch), "other"), put(fmt.Sprintf("p%d", batch), "other"),
		}
		for i := range 500 {
			key := fmt.Sprintf("p/%05d", batch*500+i)
			want = append(want, key)
			mutations = append(mutations, put(key, "v"))
		}
		mustCommit(t, kv, mutations...)
	}
	items, err := kv.Scan(t.Context(), "p/")
	if err != nil || len(items) != len(want) {
		t.Fatalf("%d items, want %d: %v", len(items), len(want), err)
	}
	for i, item := range items {
		if item.Key != want[i] || string(item.Value) != "v" || item.Version == 0 {
			t.Fatalf("item %d is %q: %q at version %d", i, item.Key, item.Value, item.Version)
		}
	}
	if items, err := kv.Scan(t.Context(), "none/"); err != nil || len(items) != 0 {
		t.Fatalf("scan of an unused prefix: %d items, error %v", len(items), err)
	}
}

// racingCommits increments a counter by compare and set from many goroutines. The counter is the length of a value. No
// increment may be lost.
func racingCommits(t *testing.T, kv tenant.SystemKV) {
	const workers, incrementsEach = 4, 10
	var wg sync.WaitGroup
	for range workers {
		wg.Go(func() {
			for done := 0; done < incrementsEach; {
				value, version, _, err := kv.Get(t.Context(), "n")
				if err != nil {
					t.Error(err)
					return
				}
				next := []tenant.Mutation{put("n", string(value)+"x")}
				err = kv.Commit(t.Context(), []tenant.Condition{{Key: "n", Version: version}}, next)
				var failed *rpcerr.ConditionFailedError
				switch {
				case err == nil:
					done++
				case !errors.As(err, &failed):
					t.Error(err)
					return
				}
			}
		})
	}
	wg.Wait()
	if value, _ := get(t, kv, "n"); len(value) != workers*incrementsEach {
		t.Fatalf("%d increments, want %d", len(value), workers*incrementsEach)
	}
}

func endedContext(t *testing.T, kv tenant.SystemKV) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, _, _, err := kv.Get(ctx, "a"); err == nil {
		t.Error("Get succeeded with a cancelled context")
	}
	if err := kv.Commit(ctx, nil, []tenant.Mutation{put("a", "1")}); err == nil {
		t.Error("Commit succeeded with a cancelled context")
	}
}
