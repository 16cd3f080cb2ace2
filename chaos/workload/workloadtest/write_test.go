package workloadtest

import (
	"testing"

	"github.com/vipkv/vipkv/kv/client"
)

// Append stored only the first record of a call, and took records without client ids for duplicates.
func TestAppendDropsNoRecords(t *testing.T) {
	s := New(Faults{}, 1).Tenant("")
	for i, records := range [][]client.Record{{{}, {}}, {{}}} {
		got, err := s.Append(t.Context(), "s", records, client.AppendOptions{})
		if want := uint64(2*i + 1); err != nil || got.FirstSeq != want {
			t.Errorf("append %d begins at %d, want %d: %v", i, got.FirstSeq, want, err)
		}
	}
}
