package restore

import (
	"testing"

	"github.com/vipkv/vipkv/kv/backup/archive"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

func TestServedApart(t *testing.T) {
	west := &archive.Part{Run: &archive.Run{Cluster: "west"}, Switched: true, PrimarySince: 100}
	ofWest := &internalpb.TenantRecord{Generation: 3}
	for name, c := range map[string]struct {
		other            *archive.Part
		generation, want uint64
	}{
		"the former primary":       {&archive.Part{}, 1, 100},
		"after a switch back":      {&archive.Part{Switched: true, PrimarySince: 200}, 4, 200},
		"the same by an older job": {&archive.Part{Switched: true}, 4, 0},
		"a recovery of west":       {&archive.Part{Switched: true, PrimarySince: 100}, 3, 0},
		"a successor":              {&archive.Part{Domain: 2}, 1, 0},
	} {
		c.other.Run = &archive.Run{Cluster: "other"}
		ofOther := &internalpb.TenantRecord{Generation: c.generation}
		if got := servedApart(west, c.other, ofWest, ofOther); got != c.want || servedApart(c.other, west, ofOther, ofWest) != got {
			t.Errorf("%s: got %d, want %d in both directions", name, got, c.want)
		}
	}
}

func TestAPromotionWithoutAnEraNamesTheErasedUsers(t *testing.T) {
	east, ofEast := &archive.Part{Run: &archive.Run{Cluster: "east"}}, &internalpb.TenantRecord{Generation: 1}
	west := &archive.Part{Run: &archive.Run{Cluster: "west"}, Switched: true, PrimarySince: 250}
	rows := []*vipkvpb.Change{{Erased: true, Member: &vipkvpb.Member{User: "ada", Version: 500}}}
	for generation, want := range map[uint64]bool{2: false, 3: true, 4: false} { // a switch, a promotion, three switches
		ofWest := &internalpb.TenantRecord{Generation: generation}
		s := state{erased: erasures{"ada": 500}, doubts: doubts{map[uint64]uint64{}, map[string]bool{}}}
		s.doubts.collect(rows, ofEast, ofWest, 300, promotedApart(east, west, ofEast, ofWest))
		if !s.erases("ada", 200) || s.doubts.users["ada"] != want {
			t.Errorf("generation %d: the named users are %v", generation, s.doubts.users)
		}
	}
}
