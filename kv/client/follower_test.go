package client_test

import (
	"errors"
	"testing"
	"time"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/client/clienttest"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

func TestFollowerReadsGoToAllFollowers(t *testing.T) {
	c := clienttest.Start(t, 3)
	c.Lead(0, true)
	r := open(t, c, client.Options{}).Followers(client.FollowerOptions{MaxStaleness: time.Second, MinAt: 7})
	for range 50 {
		if _, _, err := r.Get(t.Context(), []byte("k"), 0); !errors.Is(err, client.ErrNotFound) {
			t.Fatal(err)
		}
		_, _, batchErr := r.BatchGet(t.Context(), [][]byte{[]byte("k")}, 0)
		_, scanErr := r.ScanPage(t.Context(), client.ScanOptions{Reverse: true})
		if err := errors.Join(batchErr, scanErr); err != nil {
			t.Fatal(err)
		}
	}
	for _, method := range []string{"Get", "BatchGet", "Scan"} {
		var byNode [3]int
		for _, call := range c.Calls(method) {
			byNode[call.Node]++
			f := call.Request.(interface{ GetFollower() *vipkvpb.FollowerRead }).GetFollower()
			if f.GetMaxStalenessMs() != 1000 || f.GetMinAt() != 7 {
				t.Fatalf("%s was sent with %v", method, f)
			}
		}
		if byNode[0] != 0 || byNode[1] == 0 || byNode[2] == 0 {
			t.Errorf("the leader and the followers got %v calls of %s", byNode, method)
		}
	}
}
