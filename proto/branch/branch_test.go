package branch

import (
	"bytes"
	"testing"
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
