package storage

import (
	"bytes"
	"reflect"
	"slices"
	"testing"
)

func sample() (b Batch) {
	b.Set([]byte("a"), []byte("1"))
	b.Delete([]byte("b"))
	b.DeleteRange([]byte("c"), []byte("d"))
	return b
}

// Decode accepts a batch that is cut between two writes, and no other part of it.
func TestDecode(t *testing.T) {
	whole := sample()
	want := []Op{{OpSet, []byte("a"), []byte("1")}, {OpDelete, []byte("b"), nil},
		{OpDeleteRange, []byte("c"), []byte("d")}}
	for n := 1; n <= whole.SizeBytes(); n++ {
		writes := slices.Index([]int{5, 8, 13}, n) + 1
		b, err := Decode(whole.Bytes()[:n])
		got := slices.Collect(b.Ops)
		if (err == nil) != (writes > 0) || err == nil && !reflect.DeepEqual(got, want[:writes]) {
			t.Errorf("%d bytes: %v, %v", n, got, err)
		}
	}
	if _, err := Decode([]byte{4, 0, 0}); err == nil {
		t.Error("an unknown kind is accepted")
	}
}

func TestReserveIsSet(t *testing.T) {
	for _, size := range []int{0, 1, 128, 20_000} {
		value, got, want := bytes.Repeat([]byte("v"), size), sample(), sample()
		_ = append(got.Reserve([]byte("k"), size), value...)
		want.Set([]byte("k"), value)
		if !bytes.Equal(got.Bytes(), want.Bytes()) {
			t.Errorf("a value of %d bytes is encoded differently", size)
		}
	}
}

// BenchmarkDecode checks a log entry of 300 writes, as each replica does before it applies one.
func BenchmarkDecode(b *testing.B) {
	one := sample()
	data := bytes.Repeat(one.Bytes(), 100)
	b.ReportAllocs()
	for b.Loop() {
		if _, err := Decode(data); err != nil {
			b.Fatal(err)
		}
	}
}
