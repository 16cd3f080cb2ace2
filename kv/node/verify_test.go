package node_test

import (
	"context"
	"crypto/rand"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/node"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/storage"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/raftstore/engine"
	"github.com/vipkv/vipkv/raftstore/replica"
)

// verified waits until the three voters of the range that holds key are equal, and returns the result.
func (c *cluster) verified(key []byte) (v *vipkvpb.Verification) {
	c.t.Helper()
	c.wait("three equal replicas", func() (err error) {
		v, err = c.admin.Admin().VerifyRange(c.t.Context(), key)
		if err == nil && (proto.Word(v.Result) != "equal" || len(v.Replicas) != 3 ||
			slices.ContainsFunc(v.Replicas, func(r *vipkvpb.VerifiedReplica) bool { return !r.Voter })) {
			err = fmt.Errorf("%v", v)
		}
		return err
	})
	return v
}

// spoil changes the last byte of a key's newest version in a stopped node's engine.
func (c *cluster) spoil(i int, key []byte, mask byte) {
	c.t.Helper()
	c.withEngine(i-1, func(e engine.Engine) {
		it, err := e.NewIter(storage.IterOptions{Lower: keys.Data(key), Upper: keys.Data(append(slices.Clone(key), 0))})
		c.must(err)
		if !it.SeekGE(keys.Data(key)) {
			c.t.Fatalf("node %d lacks the key", i)
		}
		k, v := it.Item()
		v = slices.Clone(v)
		v[len(v)-1] ^= mask
		var b storage.Batch
		b.Set(k, v)
		c.must(it.Close())
		c.must(e.Commit(&b, true))
	})
}

// clusterWithValue returns three nodes that all have the value "right" at the tenant's key k.
func clusterWithValue(t *testing.T) (c *cluster, acme *client.Client, key []byte) {
	c = newCluster(t, 3)
	acme = c.tenant("acme")
	key = keys.Plain(proto.TenantID(c.tenantID("acme")), []byte("k"))
	_, err := acme.Put(t.Context(), []byte("k"), []byte("right"), client.PutOptions{})
	c.must(err)
	c.verified(key)
	return c, acme, key
}

func (c *cluster) expectRight(acme *client.Client) {
	c.t.Helper()
	for range 20 {
		got, err := acme.Get(c.t.Context(), []byte("k"))
		stale, _, staleErr := acme.Followers(client.FollowerOptions{MaxStaleness: time.Second}).Get(c.t.Context(), []byte("k"), 0)
		if err != nil || staleErr != nil || string(got.Value) != "right" || string(stale.Value) != "right" {
			c.t.Fatalf("the leader has %q, %v; a follower %q, %v", got.Value, err, stale.Value, staleErr)
		}
	}
}

func TestVerifyFindsAndHealsAChangedValueOnTheLeader(t *testing.T) {
	c, acme, key := clusterWithValue(t)
	admin := c.admin.Admin()
	c.stop(2)
	c.spoil(2, key, 1)
	c.start(2)
	c.waitReplicated()
	var v *vipkvpb.Verification
	c.wait("the difference", func() (err error) {
		c.must(admin.TransferLeader(t.Context(), uint64(proto.FirstUserRange), 2))
		if v, err = admin.VerifyRange(t.Context(), key); err == nil && proto.Word(v.Result) != "diverged" {
			err = fmt.Errorf("%v", v)
		}
		return err
	})
	for _, r := range v.Replicas {
		if r.Diverged != (r.StoreId == 2) || r.Error != "" {
			t.Fatalf("%v", v)
		}
	}
	c.expectRight(acme)
	c.waitEvent("alarm", "store 2 was removed")
	c.waitReplicated()
	c.problems("alarm: range 2: the replica on store 2 differed")
	c.wait("the metric", func() error {
		if !strings.Contains(c.scrape(1)+c.scrape(2)+c.scrape(3), "vipkv_verify_alarms 1") {
			return fmt.Errorf("no node counts the alarm")
		}
		return nil
	})
	healed := c.verified(key)
	if i := slices.IndexFunc(healed.Replicas, func(r *vipkvpb.VerifiedReplica) bool { return r.StoreId == 2 }); healed.Replicas[i].ReplicaId <= 3 {
		t.Errorf("store 2 has kept its replica: %v", healed)
	}
	c.waitEvent("alarm", "has ended")
	c.healthy(1, 2, 3)
}

// While a third node is down, a quarantined replica is needed for the quorum. It votes, but serves nothing.
func TestVerifyQuarantineOutlastsARestart(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: restarts and a replacement")
	}
	c, acme, key := clusterWithValue(t)
	c.stopAll()
	c.spoil(1, key, 1)
	c.withEngine(0, func(e engine.Engine) {
		state, err := replica.ReadState(e, proto.FirstUserRange)
		c.must(err)
		state.Quarantined = true
		encoded, err := gproto.Marshal(state)
		c.must(err)
		var b storage.Batch
		b.Set(keys.Local(proto.FirstUserRange, keys.KindApplied), encoded)
		c.must(e.Commit(&b, true))
	})
	c.start(1)
	c.start(2)
	_, err := acme.Put(t.Context(), []byte("other"), nil, client.PutOptions{})
	c.must(err)
	c.splitAt("acme", "b") // the new range inherits the quarantine
	c.wait("two quarantined replicas", func() error {
		if !strings.Contains(c.scrape(1), "vipkv_verify_quarantined_replicas 2") {
			return fmt.Errorf("node 1 does not count them")
		}
		return nil
	})
	c.expectRight(acme)
	c.start(3)
	c.verified(key)
	c.expectRight(acme)
}

func TestVerifyByItselfOnlyAlarmsWithoutAMajority(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: restarts")
	}
	c, _, key := clusterWithValue(t)
	c.stopAll()
	c.spoil(1, key, 1)
	c.spoil(2, key, 2)
	for i := range 3 {
		c.start(i + 1)
	}
	c.changeSettings(map[string]string{"verify-interval": "1s"})
	c.waitEvent("alarm", "no majority agrees")
	c.problems("no majority agrees")
	v, err := c.admin.Admin().VerifyRange(t.Context(), key)
	if err != nil || len(v.Replicas) != 3 || slices.ContainsFunc(v.Replicas, func(r *vipkvpb.VerifiedReplica) bool {
		return r.Diverged || r.ReplicaId > 3
	}) {
		t.Errorf("%v, %v", v, err)
	}
}

func TestVerifyRaisesNoFalseAlarmUnderLoad(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: a load with splits and garbage")
	}
	c := newCluster(t, 3, func(t *node.Tunables) { t.SplitBytes, t.History = 64<<10, 3*time.Second })
	acme, admin := c.tenant("acme"), c.admin.Admin()
	ctx, stop := context.WithCancel(t.Context())
	var writers sync.WaitGroup
	defer writers.Wait()
	defer stop()
	for w := range 3 {
		writers.Go(func() {
			for i := 0; ctx.Err() == nil; i++ {
				var tx client.Transaction
				for _, n := range []int{i % 40, 40 + i%40} {
					value := make([]byte, 1000)
					_, _ = rand.Read(value) // never fails
					tx.Mutations = append(tx.Mutations, client.Mutation{Key: fmt.Appendf(nil, "%d/%d", n, w), Value: value})
				}
				_, _ = acme.Commit(ctx, tx) // only the load matters
			}
		})
	}
	checks := 0
	sweep := func() (ranges int) {
		for key := []byte(nil); ranges == 0 || len(key) > 0; ranges++ {
			v, err := admin.VerifyRange(t.Context(), key)
			if word := proto.Word(v.GetResult()); err != nil || word != "equal" && word != "incomplete" {
				t.Fatalf("%v, %v", v, err)
			} else if word == "equal" {
				checks++
			}
			key = v.End
		}
		return ranges
	}
	c.wait("splits and garbage collection", func() error {
		ranges := sweep()
		if collected := strings.Count(c.scrape(1)+c.scrape(2)+c.scrape(3), "vipkv_gc_removed_bytes_total 0\n") < 3; ranges < 5 || checks < 200 || !collected {
			return fmt.Errorf("%d ranges, %d checks, collected: %v", ranges, checks, collected)
		}
		return nil
	})
}

func TestVerifyWakesNoRange(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: ranges that go to sleep")
	}
	c := newCluster(t, 3)
	c.tenant("acme")
	names := strings.Split("abcdefghijklmnop", "")
	c.splitAt("acme", names...)
	// The system range and the cluster's own records are awake, and each worker wakes a replica now and then.
	few := regexp.MustCompile(`vipkv_raftstore_awake_replicas [0-6]\n`)
	c.wait("comparisons that log nothing and wake nothing", func() error {
		for _, name := range names[:len(names)-1] {
			key := keys.Plain(1, []byte(name))
			if before, after := c.verified(key), c.verified(key); before.Index != after.Index {
				return fmt.Errorf("the index of range %d went from %d to %d", after.RangeId, before.Index, after.Index)
			}
			if !few.MatchString(c.scrape(1)) {
				return fmt.Errorf("many replicas are awake")
			}
		}
		return nil
	})
}
