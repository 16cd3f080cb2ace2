package member

import (
	"slices"
	"testing"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/storage"
	"github.com/vipkv/vipkv/raftstore/engine"
)

// Wherever the ranges are split, each tenant with streams is found in exactly one, and most others in none.
func TestEachTenantWithStreamsIsFoundOnce(t *testing.T) {
	e, err := engine.OpenMem(engine.NewMemDisk(), engine.Options{})
	if err != nil {
		t.Fatal(err)
	}
	withStreams, borders := []proto.TenantID{1, 3, 4, 9}, [][]byte{}
	var b storage.Batch
	for id := range proto.TenantID(11) {
		b.Set(keys.Version(keys.Plain(id, []byte("key")), 5), []byte("value"))
		if slices.Contains(withStreams, id) {
			b.Set(keys.Version(keys.StreamHead(id, []byte("m")), 5), []byte("head"))
		}
		borders = append(borders, keys.TenantPrefix(id), keys.Plain(id, []byte("z")),
			keys.Replicated(id, keys.SpaceStreams, nil), keys.StreamPrefix(id, []byte("a")), keys.StreamEnd(id, []byte("m")))
	}
	if err := e.Commit(&b, false); err != nil {
		t.Fatal(err)
	}
	for _, border := range borders {
		left, err1 := tenantsWithStreams(e, nil, border)
		right, err2 := tenantsWithStreams(e, border, nil)
		found := slices.DeleteFunc(append(left, right...), func(id proto.TenantID) bool {
			return id == keys.TenantOf(border) && !slices.Contains(withStreams, id)
		})
		if err1 != nil || err2 != nil || !slices.Equal(found, withStreams) {
			t.Errorf("split at %q: %v and %v; %v, %v", border, left, right, err1, err2)
		}
	}
}
