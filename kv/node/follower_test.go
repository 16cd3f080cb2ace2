package node_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/vipkv/vipkv/kv/client"
)

// With the version of a transaction as its token, a follower read sees that transaction in all ranges.
func TestFollowersShowOwnWrites(t *testing.T) {
	c := newCluster(t, 3)
	acme, ctx := c.tenant("acme"), t.Context()
	c.splitAt("acme", "m")
	c.wait("two nodes that have answered follower reads", func() error {
		w, err := acme.Commit(ctx, client.Transaction{Mutations: []client.Mutation{{Key: []byte("a")}, {Key: []byte("z")}}})
		if err != nil {
			t.Fatal(err)
		}
		r := acme.Followers(client.FollowerOptions{MaxStaleness: time.Hour, MinAt: w.Version})
		page, err := r.ScanPage(ctx, client.ScanOptions{})
		if err != nil || len(page.Items) != 2 || page.Items[0].Version != w.Version || page.Items[1].Version != w.Version {
			t.Fatalf("after version %d: %+v, %v", w.Version, page, err)
		}
		if strings.Count(c.scrape(1)+c.scrape(2)+c.scrape(3), "vipkv_follower_reads_total 0") > 1 {
			return errors.New("fewer have")
		}
		return nil
	})
	_, _, err := acme.Followers(client.FollowerOptions{MinAt: 1 << 62}).Get(ctx, []byte("a"), 0)
	if err == nil || !strings.Contains(err.Error(), "min_at") {
		t.Errorf("a token from the future: %v", err)
	}
}
