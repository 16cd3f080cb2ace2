package mvcc

import (
	"bytes"
	"errors"
	"fmt"
	"reflect"

	"github.com/vipkv/vipkv/proto/keys"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// HeadBlocks returns the number of bytes of id blocks in a stored head row.
func HeadBlocks(value []byte) int64 {
	_, payload, err := parseVersion(value)
	if err != nil {
		panic(err)
	}
	var h headRow
	if err := h.parse(payload); err != nil {
		panic(err)
	}
	return h.blockBytes
}

// WithHeadBlocks returns a stored head row with another number of bytes of id blocks; false when it is no head row.
func WithHeadBlocks(key, value []byte, blocks int64) ([]byte, bool) {
	return withHead(key, value, func(h *headRow) { h.blockBytes = blocks })
}

// WithMemberCounts is WithHeadBlocks for the number and the size of the members.
func WithMemberCounts(key, value []byte, count, size uint32) ([]byte, bool) {
	return withHead(key, value, func(h *headRow) { h.members, h.memberBytes = count, size })
}

func withHead(key, value []byte, change func(*headRow)) ([]byte, bool) {
	if !bytes.Contains(key, []byte{keys.PartTail, rowHead, 0}) {
		return nil, false
	}
	v, payload, err := parseVersion(value)
	if err != nil {
		panic(err)
	}
	var h headRow
	if err := h.parse(payload); err != nil {
		panic(err)
	}
	change(&h)
	return h.append(v.append(nil)), true
}

// LimitStep lowers the number of versions that a step of the walk visits.
func (w *Walk) LimitStep(versions int) { w.stepLimit = versions }

// AddExpiring is expiring.add.
func AddExpiring(x []*internalpb.Expiring, at, now int64, size uint64) []*internalpb.Expiring {
	return expiring(x).add(at, now, size)
}

// Reencode parses b as each kind of stored value and returns an error if encoding the result does not give b again.
func Reencode(b []byte) error {
	if h, rest, err := parseVersion(b); err == nil {
		same := bytes.Equal(append(h.append(nil), rest...), b)
		zero := (b[1]&flagExpiry != 0 && h.expiry == 0) || (b[1]&flagAhead != 0 && h.ahead == 0)
		if !same && !zero {
			return fmt.Errorf("version %x: %+v", b, h)
		}
	}
	if in, err := parseIntent(b); err == nil {
		if again, err := parseIntent(in.append(nil)); err != nil || !reflect.DeepEqual(again, in) {
			return fmt.Errorf("intent %x: %+v, %w", b, in, err)
		}
	}
	if p, err := parsePending(b); err == nil {
		if again, err := parsePending(p.append(nil)); err != nil || !reflect.DeepEqual(again, p) {
			return fmt.Errorf("pending append %x: %+v, %w", b, p, err)
		}
	}
	parseIDs := func(b []byte) ([]windowID, error) {
		var block idBlock
		err := block.parse(b)
		return block.ids, err
	}
	// No block begins with a record of 1970 without an id, whose encoding would be taggedBlock.
	if ids, err := parseIDs(b); err == nil && ids[0] != (windowID{}) && !sameButForPadding(b, (&idBlock{ids: ids}).append(nil), ids, parseIDs) {
		return fmt.Errorf("id block %x: %+v", b, ids)
	}
	parseRecord := func(b []byte) (storedRecord, error) {
		return recordOf(&foundVersion{header: header{kind: kindRecord}, rest: b})
	}
	if rec, err := parseRecord(b); err == nil && !sameButForPadding(b, append(rec.append(nil), rec.envelope...), rec, parseRecord) {
		return fmt.Errorf("record %x: %+v", b, rec)
	}
	var h headRow
	if err := h.parse(b); err == nil && !bytes.Equal(h.append(nil), b) {
		return fmt.Errorf("head row %x: %+v", b, h)
	}
	return nil
}

// sameButForPadding reports whether a value is encoded as it was read. binary.Uvarint accepts a number that ends with a zero
// byte, which no writer produces. After such an input, the encoding is shorter and must have the same value.
func sameButForPadding[T any](input, encoded []byte, value T, parse func([]byte) (T, error)) bool {
	if len(encoded) >= len(input) {
		return bytes.Equal(encoded, input)
	}
	padded := false
	for i := 1; i < len(input); i++ {
		padded = padded || input[i-1] >= 0x80 && input[i] == 0
	}
	again, err := parse(encoded)
	return padded && err == nil && reflect.DeepEqual(again, value)
}

// JoinedCounts returns the stored count of the list of joined streams with a prefix, or -1, and what counting it gives.
func JoinedCounts(env *Env, prefix []byte) (stored, counted int, err error) {
	e, list := &eval{Env: env}, span{prefix, streamEnd(prefix)}
	c, readErr := e.readJoinedCount(list)
	if c.row.ts == 0 {
		c.places = -1
	}
	counted, _, err = e.countPlaces(list)
	return c.places, counted, errors.Join(readErr, err, e.close())
}

// WithMoreStateBytes is WithHeadBlocks for the bytes of the members' states, to which it adds n.
func WithMoreStateBytes(key, value []byte, n uint32) ([]byte, bool) {
	return withHead(key, value, func(h *headRow) { h.stateBytes += n })
}
