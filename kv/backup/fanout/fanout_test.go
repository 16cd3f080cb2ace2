package fanout

import (
	"testing"
	"time"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

func TestPickKeepsToRegionsAndPools(t *testing.T) {
	n := &Nodes{listed: time.Now().Add(time.Hour), live: []*vipkvpb.Node{
		{ClientAddress: "a", Locality: map[string]string{"region": "eu"}},
		{ClientAddress: "b", Locality: map[string]string{"region": "us"}},
		{ClientAddress: "c", Locality: map[string]string{"region": "eu", "pool": "gold"}},
	}}
	for want, require := range map[string]map[string]string{"aba": nil, "aaa": {"region": "eu"}, "ccc": {"pool": "gold"}, "": {"region": "asia"}} {
		got := ""
		for turn := range uint32(3) {
			got += n.Pick(t.Context(), turn, require)
		}
		if got != want {
			t.Errorf("%v: picked %q, want %q", require, got, want)
		}
	}
}
