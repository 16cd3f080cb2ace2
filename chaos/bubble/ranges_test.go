package bubble_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"iter"
	"slices"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"

	"github.com/vipkv/vipkv/chaos/bubble"
	"github.com/vipkv/vipkv/chaos/observe"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/node"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// The halves of a split report to the placement driver at different times. A call that needs both must wait for them,
// also for a caller that never retries.
func TestCallsOverRangesWaitForASplit(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c, err := bubble.New(t.Context(), 3, options(t))
		must(t, err)
		admin, err := c.Admin(t.Context())
		must(t, err)
		acme, err := c.Tenant(t.Context(), "acme")
		must(t, err)
		authority, err := acme.Authority(t.Context())
		must(t, err)
		roots, o := x509.NewCertPool(), c.ClientOptions()
		roots.AddCert(authority)
		var conns []*grpc.ClientConn
		for _, endpoint := range o.Endpoints {
			conn, err := grpc.NewClient("passthrough:///"+endpoint, grpc.WithContextDialer(o.Dial),
				grpc.WithTransportCredentials(credentials.NewTLS(&tls.Config{RootCAs: roots})))
			must(t, err)
			conns = append(conns, conn)
		}
		for link := range 9 { // the right half has no leader yet when the left one reports
			c.Net.Delay(c.Addr(link/3+1), c.Addr(link%3+1), 30*time.Millisecond)
		}
		var longest time.Duration
		for i := range 8 {
			credential, err := c.NewTenant(t.Context(), fmt.Sprint("tenant", i))
			must(t, err)
			tenant, err := admin.GetTenant(t.Context(), fmt.Sprint("tenant", i))
			must(t, err)
			ctx := metadata.AppendToOutgoingContext(t.Context(), "authorization", "Bearer "+credential)
			time.Sleep(time.Duration(i) * 70 * time.Millisecond)
			_, err = admin.SplitRange(t.Context(), keys.StreamPrefix(proto.TenantID(tenant.Id), []byte("m")))
			must(t, err)
			var callers sync.WaitGroup
			began := time.Now()
			for n, conn := range conns {
				callers.Go(func() {
					var err error
					if n == i%3 {
						_, err = vipkvpb.NewStreamsClient(conn).BatchHead(ctx, &vipkvpb.BatchHeadRequest{Streams: [][]byte{[]byte("a"), []byte("z")}})
					} else { // the index lies in the left half
						_, err = vipkvpb.NewConversationsClient(conn).SetMembers(ctx, &vipkvpb.SetMembersRequest{
							Stream: fmt.Append(nil, "room", n), Record: &vipkvpb.Record{}, Set: []*vipkvpb.Member{{User: "ann"}}})
					}
					if err != nil {
						t.Errorf("node %d, %v after split %d: %v", n+1, time.Since(began), i, err)
					}
				})
			}
			callers.Wait()
			longest = max(longest, time.Since(began))
		}
		t.Logf("the calls have ended at most %v after their split", longest)
		for _, conn := range conns {
			must(t, conn.Close())
		}
		must(t, c.Close())
	})
}

// replicaNodes returns the nodes that have a replica of a range, except one.
func replicaNodes(r *vipkvpb.RangeInfo, except uint64) (nodes []int) {
	for _, p := range r.Replicas {
		if p.StoreId != except {
			nodes = append(nodes, int(p.StoreId))
		}
	}
	return nodes
}

// rangesApart finds two of a tenant's ranges that one node leads. Neither the second nor the system range needs the
// other nodes of the first.
func rangesApart(system *vipkvpb.RangeInfo, own observe.Ranges, leader uint64) (stalled, other *vipkvpb.RangeInfo) {
	for _, stalled := range own {
		lost := replicaNodes(stalled, leader)
		survives := func(r *vipkvpb.RangeInfo) bool {
			return r.LeaderStore == leader && (!slices.Contains(replicaNodes(r, 0), lost[0]) || !slices.Contains(replicaNodes(r, 0), lost[1]))
		}
		if i := slices.IndexFunc(own, survives); i >= 0 && stalled.LeaderStore == leader && survives(system) {
			return stalled, own[i]
		}
	}
	return nil, nil
}

// A range loses its followers while many writes wait for it. Another range of the same leader and tenant shares its waves,
// its scheduler and its pushes, and must not wait for it.
func TestStalledRangeStopsNoOtherOfItsLeader(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: five nodes spread their replicas")
	}
	inBubble(t, func(t *testing.T) {
		ctx := t.Context()
		const leader = 1
		labelled := options(t)
		labelled.Amend = func(n int, cfg *node.Config) { cfg.Locality = map[string]string{"name": fmt.Sprint("n", n)} }
		c, err := bubble.New(ctx, 5, labelled)
		must(t, err)
		credential, err := c.NewTenant(ctx, "acme")
		must(t, err)
		admin, err := c.Admin(ctx)
		must(t, err)
		var at [][]byte
		for i := range 8 {
			at = append(at, []byte{'a' + byte(i)})
		}
		starts, err := c.SplitAndWait(ctx, "acme", at...)
		must(t, err)
		// The placement driver would undo a mere transfer within a second, and each move of a leader interrupts its range.
		pinned := &vipkvpb.PlacementPolicy{Leaders: map[string]string{"name": fmt.Sprint("n", leader)}}
		sure(admin.PlaceTenant(ctx, "acme", pinned))(t)
		sure(admin.PlaceSystemRange(ctx, pinned))(t)
		time.Sleep(time.Minute) // the replicas are spread
		ranges, err := c.WaitLeaders(ctx)
		must(t, err)
		stalled, other := rangesApart(ranges[0], ranges.StartingAt(starts), leader)
		if stalled == nil {
			t.Fatalf("the replicas are not spread: %v", ranges)
		}
		keyOf := func(r *vipkvpb.RangeInfo, n int) []byte {
			return fmt.Append(slices.Clone(r.Start[keys.TenantLength+1:]), n)
		}
		o := c.ClientOptions()
		o.Endpoints, o.Credential = o.Endpoints[leader-1:leader], credential
		acme, err := client.Open(ctx, o)
		must(t, err)
		running, cancel := context.WithTimeout(ctx, time.Minute)
		next, stop := iter.Pull2(acme.Watch(running, client.KeyPrefix(nil), client.WatchOptions{}))
		var writers sync.WaitGroup
		defer func() { cancel(); stop(); writers.Wait(); must(t, acme.Close()); must(t, c.Close()) }()
		_, err, _ = next()
		must(t, err)
		deliver := func(key []byte) {
			_, err := acme.Put(running, key, nil, client.PutOptions{})
			must(t, err)
			for arrived := false; !arrived; {
				b, err, _ := next()
				must(t, err)
				arrived = slices.ContainsFunc(b.Changes, func(c client.Change) bool { return string(c.Key) == string(key) })
			}
		}
		deliver(keyOf(stalled, -1))
		deliver(keyOf(other, -1))

		for _, n := range replicaNodes(stalled, leader) {
			c.Net.Cut(c.Addr(leader), c.Addr(n))
			c.Net.Cut(c.Addr(n), c.Addr(leader))
		}
		cutAt, longest := time.Now(), time.Duration(0)
		for n := range 100 {
			writers.Go(func() {
				time.Sleep(time.Duration(n) * 3 * time.Millisecond)
				if _, err := acme.Put(running, keyOf(stalled, n), nil, client.PutOptions{}); err == nil && time.Since(cutAt) < 400*time.Millisecond {
					t.Error("the range has not stalled")
				}
			})
		}
		for n := 0; time.Since(cutAt) < 3*time.Second; n++ {
			began := time.Now()
			deliver(keyOf(other, n))
			longest = max(longest, time.Since(began))
			time.Sleep(20 * time.Millisecond)
		}
		if t.Logf("a put and its delivery took at most %v", longest); longest > 100*time.Millisecond { // virtual time
			t.Error("the other range has waited")
		}
		c.Net.HealAll()
		if after := sure(c.WaitLeaders(ctx))(t).StartingAt([][]byte{other.Start})[0]; after.Term != other.Term {
			t.Errorf("the other range has changed its leader: %v, and before %v", after, other)
		}
	})
}
