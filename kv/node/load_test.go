package node_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

func TestHotStreamIsNamedAndCountsForCapacity(t *testing.T) {
	c := newCluster(t, 1)
	cl, admin, ctx := c.tenant("acme"), c.admin.Admin(), t.Context()
	c.changeSettings(map[string]string{"load-interval": "1s", "load-capacity": "10"})
	c.wait("the stream in the top, and its load in the capacity", func() error {
		for range 10 {
			if _, err := cl.Append(ctx, "lobby", []client.Record{{Body: make([]byte, 32<<10)}}, client.AppendOptions{}); err != nil {
				return err
			}
		}
		top, err := admin.TopRanges(ctx, 1)
		if err != nil || len(top.Ranges) != 1 {
			return fmt.Errorf("%v, %w", top, err)
		}
		if l := top.Ranges[0].Load; l.Shape != vipkvpb.LoadShape_LOAD_SHAPE_SINGLE || string(l.HotSpot.GetName()) != "lobby" ||
			!l.HotSpot.Stream || l.WrittenBytes < l.Writes*(16<<10) || l.Writes == 0 {
			return fmt.Errorf("%v", top)
		}
		pools, err := admin.Capacity(ctx)
		if err != nil || pools[0].NodeCapacity != 10 || pools[0].NodesNeeded <= 3 || pools[0].DataBytes == 0 {
			return fmt.Errorf("%v, %w", pools, err)
		}
		if text := c.scrape(1); !strings.Contains(text, "\nvipkv_pool_nodes{pool=\"\"} 1\n") ||
			!strings.Contains(text, "\nvipkv_pool_nodes_needed{") {
			return errors.New("the pool's metrics are missing")
		}
		return nil
	})
	_, err := admin.TopRanges(ctx, 1001)
	if _, invalid := errors.AsType[*rpcerr.InvalidArgumentError](err); !invalid {
		t.Errorf("a limit of 1001: %v", err)
	}
}

func TestBusyRangeSplitsAndItsLeadersSpread(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: waits for several reports of load")
	}
	c := newCluster(t, 3)
	cl, ctx := c.tenant("acme"), t.Context()
	c.changeSettings(map[string]string{"load-interval": "1s", "load-capacity": "100"})
	c.wait("busy leaders on all nodes", func() error {
		for range 500 {
			if _, err := cl.Get(ctx, fmt.Append(nil, rand.IntN(1000))); !errors.Is(err, client.ErrNotFound) {
				t.Fatal(err)
			}
		}
		top, err := c.admin.Admin().TopRanges(ctx, 0)
		leaders := map[uint64]bool{}
		for _, r := range top.GetRanges() {
			if len(r.Start) > 0 {
				leaders[r.LeaderStore] = true
			}
		}
		if len(leaders) < 3 || leaders[0] {
			return fmt.Errorf("%v, %w", top, err)
		}
		return nil
	})
}

func TestTransactionsBetweenAnyKeysJoinARange(t *testing.T) {
	c := newCluster(t, 1)
	cl, ctx := c.tenant("acme"), t.Context()
	c.changeSettings(map[string]string{"load-interval": "1s"})
	c.wait("the shape of the load", func() error {
		for range 50 {
			from := rand.IntN(1000)
			to := (from + 1 + rand.IntN(999)) % 1000
			both := []client.Mutation{{Key: fmt.Append(nil, from), Value: []byte("1")}, {Key: fmt.Append(nil, to), Value: []byte("1")}}
			if _, err := cl.Commit(ctx, client.Transaction{Mutations: both}); err != nil {
				t.Fatal(err)
			}
		}
		top, err := c.admin.Admin().TopRanges(ctx, 1)
		if err != nil || len(top.Ranges) != 1 || top.Ranges[0].Load.Shape != vipkvpb.LoadShape_LOAD_SHAPE_JOINED {
			return fmt.Errorf("%v, %w", top, err)
		}
		return nil
	})
}
