package coordinator

import (
	"bytes"
	"context"
	"fmt"
	"testing"

	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// manyRanges is a store with a range for each number of four digits.
type manyRanges struct{ Ranges }

func (manyRanges) Range(_ context.Context, key []byte) (*internalpb.Descriptor, error) {
	return &internalpb.Descriptor{Start: key[:4], End: append(bytes.Clone(key[:4]), 0xff)}, nil
}

// mixed returns keys in many ranges, in no order. The last byte of each key counts the keys of its range.
func mixed(ranges, each int) (keys [][]byte) {
	for i := range ranges * each {
		keys = append(keys, append(fmt.Appendf(nil, "%04d", i*7919%ranges), byte(i/ranges)))
	}
	return keys
}

func itself(k []byte) []byte { return k }

func TestGroup(t *testing.T) {
	groups, err := DivideByRange(t.Context(), manyRanges{}, mixed(500, 3), itself)
	if err != nil || len(groups) != 500 {
		t.Fatalf("%d groups, %v", len(groups), err)
	}
	for i, g := range groups {
		for j, k := range g {
			if want := append(fmt.Appendf(nil, "%04d", i), byte(j)); len(g) != 3 || !bytes.Equal(k, want) {
				t.Errorf("group %d of %d keys has %q at %d, want %q", i, len(g), k, j, want)
			}
		}
	}
}

// BenchmarkGroup groups the keys of the largest Commit.
func BenchmarkGroup(b *testing.B) {
	keys := mixed(2000, 50)
	for b.Loop() {
		if _, err := DivideByRange(b.Context(), manyRanges{}, keys, itself); err != nil {
			b.Fatal(err)
		}
	}
}
