package journal

import (
	"maps"
	"math"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/storage"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
)

func TestEffectEqualsItsWritesInAnyOrder(t *testing.T) {
	var all [][]byte
	for _, name := range []string{"a", "a\x00", "b"} {
		key := keys.Plain(7, []byte(name))
		all = append(all, keys.Data(key), keys.Version(key, math.MaxUint64), keys.Version(key, 2), keys.Version(key, 1), keys.Version(key, 0))
	}
	after := func(writes []storage.Op) map[string]string {
		rows := map[string]string{}
		for _, k := range all {
			rows[string(k)] = "old"
		}
		for _, op := range writes {
			maps.DeleteFunc(rows, func(k, _ string) bool {
				if op.Kind == storage.OpDeleteRange {
					return keys.Compare(op.Key, []byte(k)) <= 0 && keys.Compare([]byte(k), op.Value) < 0
				}
				return k == string(op.Key)
			})
			if op.Kind == storage.OpSet {
				rows[string(op.Key)] = string(op.Value)
			}
		}
		return rows
	}
	key := rapid.SampledFrom(all)
	write := rapid.Custom(func(t *rapid.T) storage.Op {
		return storage.Op{Kind: storage.OpKind(rapid.IntRange(1, 3).Draw(t, "kind")), Key: key.Draw(t, "key"), Value: key.Draw(t, "value")}
	})
	rapid.Check(t, func(t *rapid.T) {
		writes := rapid.SliceOfN(write, 4, 30).Draw(t, "writes")
		before, rest := Reduce(writes).cut(key.Draw(t, "border"))
		shuffled := rapid.Permutation(slices.Concat(before, rest, before)).Draw(t, "order")
		if got, want := after(shuffled), after(writes); !maps.Equal(got, want) {
			t.Fatalf("the effect leaves %q, and the writes %q", got, want)
		}
	})
}

// Whatever the other cluster sends is refused, or becomes a valid patch of the one tenant.
func FuzzEntry(f *testing.F) {
	var b storage.Batch
	b.DeleteRange(keys.DataSpan(keys.Plain(1, nil), keys.Plain(2, []byte("z"))))
	b.Set(keys.Version(keys.Plain(0, []byte("a")), 5), []byte("v"))
	f.Add(slices.Clone(b.Bytes()))
	b.Delete(keys.Store("id"))
	f.Add(b.Bytes())
	f.Fuzz(func(t *testing.T, entry []byte) {
		writes, err := Rekey(slices.Clone(entry), 7)
		var patch storage.Batch
		for _, op := range Reduce(slices.Collect(writes.Ops)) {
			patch.Add(op)
		}
		if err != nil || patch.SizeBytes() == 0 {
			return
		}
		for _, tenant := range []proto.TenantID{7, 8} {
			_, err := mvcc.Parse(mvcc.Request{Tenant: tenant, Message: &internalpb.PatchRequest{Batch: patch.Bytes()}})
			if (err == nil) != (tenant == 7) {
				t.Errorf("as a patch of tenant %d: %v", tenant, err)
			}
		}
	})
}

func TestFullDiskSparesTheJournalsThatAreFollowed(t *testing.T) {
	const hour = 3_600_000
	now := proto.MakeTimestamp(30*hour, 0)
	b := Backlog{Oldest: map[proto.TenantID]proto.Timestamp{1: proto.MakeTimestamp(hour, 0), 2: proto.MakeTimestamp(29*hour, 0), 3: now - 1}}
	for share, want := range map[float64][]proto.TenantID{0.09: {1}, 0.11: {1, 2}} {
		if b.DiskShare = share; !slices.Equal(b.Full(now), want) {
			t.Errorf("at %v of a disk, %v are full, want %v", share, b.Full(now), want)
		}
	}
}
