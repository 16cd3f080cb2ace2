package client

import (
	"strings"
	"testing"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

func TestFollowerReadsGoToTheNearestReplica(t *testing.T) {
	type labels = map[string]string
	r := &route{leader: "eu-a", replicas: []string{"us-a", "eu-a", "eu-b1", "eu-b2", "old"}}
	nodes := []*vipkvpb.EndpointLocality{
		{Endpoint: "us-a", Labels: labels{"region": "us", "zone": "a"}},
		{Endpoint: "eu-a", Labels: labels{"region": "eu", "zone": "a"}},
		{Endpoint: "eu-b1", Labels: labels{"region": "eu", "zone": "b", "rack": "1"}},
		{Endpoint: "eu-b2", Labels: labels{"region": "eu", "zone": "b", "rack": "2"}},
	}
	for _, c := range []struct {
		here labels
		want string // the first endpoint for each of the four random draws
	}{
		{nil, "us-a eu-b1 eu-b2 old"},
		{labels{"zone": ""}, "us-a eu-b1 eu-b2 old"},
		{labels{"region": "asia", "zone": "a"}, "us-a eu-b1 eu-b2 old"},
		{labels{"region": "eu", "zone": "a"}, "eu-a eu-a eu-a eu-a"},
		{labels{"region": "eu", "zone": "c"}, "eu-b1 eu-b1 eu-b2 eu-b1"},
		{labels{"zone": "b", "rack": "2"}, "eu-b2 eu-b2 eu-b2 eu-b2"},
	} {
		n, err := newNearness(c.here)
		if err != nil {
			t.Fatal(err)
		}
		n.learn(nodes)
		var firsts []string
		for draw := range int64(4) {
			all := n.nearestFirst(r.followersFirst(func(int64) int64 { return draw }))
			if firsts = append(firsts, all[0]); len(all) != len(r.replicas) {
				t.Errorf("from %v, only %v are left to try", c.here, all)
			}
		}
		if got := strings.Join(firsts, " "); got != c.want {
			t.Errorf("from %v: %s, want %s", c.here, got, c.want)
		}
	}
	_, err := Open(t.Context(), Options{Endpoints: []string{"127.0.0.1:1"}, Plaintext: true, Locality: labels{"zones": "a"}})
	if err == nil || !strings.Contains(err.Error(), `"zones"`) {
		t.Errorf("a misspelt level: %v", err)
	}
}
