package branch

import (
	"bytes"
	"testing"

	"github.com/vipkv/vipkv/proto/reqid"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

func FuzzCondition(f *testing.F) {
	f.Add([]byte("0123456789abcdef"), uint64(7), uint64(0))
	f.Add(bytes.Repeat([]byte{suffixTag}, EpochBytes), uint64(0), uint64(9))
	f.Add([]byte{}, uint64(7), uint64(9))
	f.Add([]byte("short"), uint64(7), uint64(9))
	f.Fuzz(func(t *testing.T, stored []byte, id, before uint64) {
		ParseCondition(stored)
		seen := Branch{ID: id}.Epoch(stored)
		sent := Condition{seen, id, before}
		got := ParseCondition(sent.Encode())
		if !sent.Valid() {
			if got.Valid() && id|before != 0 {
				t.Fatalf("%+v has become valid", sent)
			}
			return
		}
		if !bytes.Equal(got.Epoch, seen) || got.Before != before || !got.Accepts(stored) {
			t.Fatalf("got %+v, want %+v", got, sent)
		}
		if got.ID++; len(stored) > 0 && (got.Accepts(stored) || !SameStream(seen, stored)) {
			t.Fatalf("%x in branch %d is %x", stored, id, seen)
		}
	})
}

func TestDoubts(t *testing.T) {
	const began, hour = 1e12, 3_600_000
	for _, c := range []struct {
		name           string
		promoted       bool
		known, present uint64
		callMs         uint32
		issuedMs, ms   int64 // since the branch began
		want           bool
	}{
		{"knew the former primary", true, 1, 3, 1, hour, hour, true},
		{"knew the new primary, with a slow clock", true, 3, 3, 1, -hour, 0, false},
		{"repeats the id of an earlier call", true, 3, 3, 0, 10, 10, true},
		{"knew no primary", true, 0, 3, 1, hour, 59_999, true},
		{"knew no primary, and has waited", true, 0, 3, hour, hour, hour, true},
		{"knew no primary, a minute later", true, 0, 3, 1, 60_000, 60_000, false},
		{"cannot learn the generation any more", true, 1, 0, 1, hour, hour, false},
		{"began before a recovery", false, 3, 3, 12, hour, 10, true},
		{"began with a recovery", false, 3, 3, 11, 0, 10, false},
		{"was delayed across a replacement", false, 0, 0, 1, -1, 10, true},
		{"has no age", false, 0, 0, 0, 59_999, 59_999, true},
		{"has no age, and is retried for minutes", false, 0, 0, 0, 59_999, 300_000, true},
		{"has no age and a fast primary's time, and is retried for minutes", true, 0, 3, 0, 40_000, 300_000, true},
		{"has no age, a minute later", false, 0, 0, 0, 60_000, 60_000, false},
	} {
		b, id := Branch{BeganMs: began, Generation: 3, Promoted: c.promoted}, reqid.New(began+c.issuedMs, [16]byte{})
		if got := b.Doubts(&vipkvpb.RequestId{Id: id[:], CallMs: c.callMs, Generation: c.known}, c.present, began+c.ms); got != c.want {
			t.Errorf("a call that %s: got %t", c.name, got)
		}
	}
}
