package staged

import (
	"testing"

	gproto "google.golang.org/protobuf/proto"

	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/raftstore/engine"
	"github.com/vipkv/vipkv/raftstore/engine/faultfs"
)

func FuzzName(f *testing.F) {
	f.Add(uint64(1), ^uint64(0), "")
	f.Add(^uint64(0), uint64(0xe), ".tmp")
	f.Fuzz(func(t *testing.T, n, id uint64, other string) {
		want := &internalpb.StagedTable{RangeId: n, Term: n / 2, EpochVersion: n / 3, EpochConf: n / 4, AppliedIndex: n / 5, Id: id}
		for _, name := range []string{Name(want) + other, other + Name(want)} {
			if got, ok := parseName(name); ok != (other == "") || ok && !gproto.Equal(got, want) {
				t.Errorf("%q is %v, %v", name, got, ok)
			}
		}
	})
}

func TestTablesInFlightCountAgainstTheReserve(t *testing.T) {
	d, err := Open(faultfs.NewSmallFS(engine.MemFS(), 100), "/staged")
	if err != nil {
		t.Fatal(err)
	}
	release, err := d.Reserve(30, 50)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := d.Reserve(30, 50); err == nil {
		t.Error("two tables together may use the reserve")
	}
	release()
	if _, err := d.Reserve(50, 50); err != nil {
		t.Error(err)
	}
}
