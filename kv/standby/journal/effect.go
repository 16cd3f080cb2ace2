package journal

import (
	"bytes"
	"encoding/binary"
	"errors"
	"math"
	"slices"
	"sort"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/storage"
)

// SetTenant changes the tenant id in an engine key, in place. No stored value contains that id.
func SetTenant(k []byte, t proto.TenantID) error {
	key, _, err := keys.ParseData(k)
	if err != nil || len(key) < keys.TenantLength {
		return errors.New("a key of a row is malformed")
	}
	binary.BigEndian.PutUint32(key, uint32(t))
	return nil
}

// Rekey is SetTenant for all keys of an encoded batch. The result aliases it.
func Rekey(encoded []byte, t proto.TenantID) (storage.Batch, error) {
	b, err := storage.Decode(encoded)
	for op := range b.Ops {
		if err = SetTenant(op.Key, t); err == nil && op.Kind == storage.OpDeleteRange {
			err = SetTenant(op.Value, t)
		}
		if err != nil {
			return storage.Batch{}, err
		}
	}
	return b, err
}

// Effect is a list of writes that are sorted and disjoint. So they can be made in any order, and more than once.
type Effect []storage.Op

// Reduce returns the effect of making writes one after the other.
func Reduce(writes []storage.Op) Effect {
	type point struct {
		key []byte
		n   int // in writes
	}
	var spans Effect
	points := make([]point, 0, len(writes))
	for n, op := range slices.Backward(writes) {
		if op.Kind == storage.OpDeleteRange {
			spans = spans.withSpan(op)
		} else if !spans.Touches(op.Key) {
			points = append(points, point{op.Key, n})
		}
	}
	slices.SortFunc(points, func(a, b point) int {
		if order := keys.Compare(a.key, b.key); order != 0 {
			return order
		}
		return b.n - a.n
	})
	effect := make(Effect, 0, len(points)+len(spans))
	for _, p := range slices.CompactFunc(points, func(a, b point) bool { return bytes.Equal(a.key, b.key) }) {
		var before Effect
		before, spans = spans.cut(p.key)
		if effect = append(append(effect, before...), writes[p.n]); spans.Touches(p.key) {
			_, spans = spans.cut(successor(p.key))
		}
	}
	return append(effect, spans...)
}

// successor returns the engine key that directly follows k.
func successor(k []byte) []byte {
	key, ts, _ := keys.ParseData(k)
	switch {
	case keys.Split(k) == len(k):
		return keys.Version(key, math.MaxUint64)
	case ts == 0:
		return keys.Data(append(slices.Clip(key), 0))
	}
	return keys.Version(key, ts-1)
}

// find returns the index of the first write that concerns the engine key k or a later one.
func (e Effect) find(k []byte) int {
	return sort.Search(len(e), func(i int) bool {
		return keys.Compare(e[i].Key, k) >= 0 || e[i].Kind == storage.OpDeleteRange && keys.Compare(e[i].Value, k) > 0
	})
}

// Touches reports whether a write sets or deletes an engine key.
func (e Effect) Touches(k []byte) bool {
	i := e.find(k)
	return i < len(e) && keys.Compare(e[i].Key, k) <= 0
}

// cut divides the writes at an engine key. e must not be used afterwards.
func (e Effect) cut(k []byte) (before, rest Effect) {
	i := e.find(k)
	if before, rest = e[:i:i], e[i:]; len(rest) > 0 && keys.Compare(rest[0].Key, k) < 0 {
		before = append(before, storage.Op{Kind: storage.OpDeleteRange, Key: rest[0].Key, Value: k})
		rest[0].Key = k
	}
	return before, rest
}

// withSpan adds the deletion of a span to an effect that consists of such deletions.
func (e Effect) withSpan(s storage.Op) Effect {
	if keys.Compare(s.Key, s.Value) >= 0 {
		return e
	}
	first := e.find(s.Key)
	end := first
	for ; end < len(e) && keys.Compare(e[end].Key, s.Value) < 0; end++ {
		s.Key = slices.MinFunc([][]byte{s.Key, e[end].Key}, keys.Compare)
		s.Value = slices.MaxFunc([][]byte{s.Value, e[end].Value}, keys.Compare)
	}
	return slices.Replace(e, first, end, s)
}
