package standby_test

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"runtime"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/vipkv/vipkv/chaos/bubble"
	"github.com/vipkv/vipkv/chaos/seedtest"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/node"
	"github.com/vipkv/vipkv/kv/operate/sites"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

var logs = flag.Bool("logs", false, "print the nodes' logs")

const (
	tenant   = "bank"
	history  = time.Minute
	patience = 2 * time.Minute
)

func choice() *vipkvpb.TenantChoice { return &vipkvpb.TenantChoice{Name: tenant} }

func must(err error) {
	if err != nil {
		panic(err)
	}
}

func get[T any](v T, err error) T { must(err); return v }

// persist repeats a call until it succeeds or ctx ends.
func persist(ctx context.Context, f func() error) {
	began := time.Now()
	for err := f(); err != nil && ctx.Err() == nil; err = f() {
		if time.Since(began) > patience {
			panic(err)
		}
		time.Sleep(100 * time.Millisecond)
	}
}

type site struct {
	*bubble.Cluster
	admin *client.Admin
}

// world is two paired clusters, 50 ms apart.
type world struct {
	*testing.T
	primary, standby *site
	credential       string
	c                *client.Client // knows both sites

	mu     sync.Mutex
	counts map[string]int
}

func withWorld(t *testing.T, nodes int, test func(*world)) {
	runtime.GC() // two collections empty every sync.Pool, whose content belongs to an earlier bubble
	runtime.GC()
	synctest.Test(t, func(t *testing.T) {
		w, ctx := &world{T: t, counts: map[string]int{}}, t.Context()
		open := func(neighbor *bubble.Cluster) *site {
			o := bubble.Options{Dir: t.TempDir(), Seed: seedtest.For(t.Name()), Neighbor: neighbor, Tune: func(v *node.Tunables) { v.History = history }}
			if *logs {
				o.Log = t.Output()
			}
			c := get(bubble.New(ctx, nodes, o))
			return &site{c, get(c.Admin(ctx))}
		}
		w.primary = open(nil)
		w.standby = open(w.primary.Cluster)
		for n := 1; n <= nodes; n++ {
			w.primary.SetClock(n, 700*time.Millisecond)
		}
		w.eachLink(func(from, to string) { w.primary.Net.Delay(from, to, 25*time.Millisecond) })
		w.credential = get(w.primary.NewTenant(ctx, tenant))
		get(w.standby.NewTenant(ctx, "local")) // the copy gets another id
		must(sites.Pair(ctx, sites.Site{Name: "east", Admin: w.primary.admin}, sites.Site{Name: "west", Admin: w.standby.admin}))
		o := w.primary.ClientOptions()
		o.Credential, o.Endpoints = w.credential, append(o.Endpoints, w.standby.ClientOptions().Endpoints...)
		w.c = get(client.Open(ctx, o))
		test(w)
		t.Log(w.counts)
		must(w.c.Close())
		must(w.primary.Close())
		must(w.standby.Close())
		time.Sleep(time.Minute)
	})
}

func (w *world) count(what string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.counts[what]++
}

func (w *world) eachLink(f func(from, to string)) {
	for a := 1; a <= w.primary.Len(); a++ {
		for b := 1; b <= w.standby.Len(); b++ {
			f(w.primary.Addr(a), w.standby.Addr(b))
			f(w.standby.Addr(b), w.primary.Addr(a))
		}
	}
}

func (w *world) id(s *site) (id proto.TenantID) {
	persist(w.Context(), func() error {
		t, err := s.admin.GetTenant(w.Context(), tenant)
		id = proto.TenantID(t.GetId())
		return err
	})
	return id
}

func (w *world) await(s *site, role vipkvpb.PairRole, state vipkvpb.PairState) {
	persist(w.Context(), func() error {
		status, err := s.admin.StandbyStatus(w.Context(), tenant)
		if all := status.GetTenants(); len(all) != 1 || all[0].Role != role || all[0].State != state {
			return fmt.Errorf("want %v and %v: %v, %v", role, state, status, err)
		}
		return nil
	})
}

func (w *world) awaitFollowing() {
	w.await(w.standby, vipkvpb.PairRole_PAIR_ROLE_STANDBY, vipkvpb.PairState_PAIR_STATE_FOLLOWING)
	w.await(w.primary, vipkvpb.PairRole_PAIR_ROLE_PRIMARY, vipkvpb.PairState_PAIR_STATE_FOLLOWING)
}

func (w *world) add() {
	persist(w.Context(), func() error {
		_, err := w.primary.admin.AddStandby(w.Context(), &vipkvpb.AddStandbyRequest{Tenants: choice()})
		return err
	})
	w.awaitFollowing()
}

func (w *world) verify() {
	var v sites.Verification
	persist(w.Context(), func() (err error) { v, err = sites.Verify(w.Context(), w.standby.admin, tenant, nil); return err })
	if v.Rows == 0 || len(v.Differences) > 0 {
		panic(fmt.Sprintf("the sides differ: %+v", v))
	}
}

// during runs a command, and a fault after a delay.
func during(command func(), delay time.Duration, fault func()) {
	var running sync.WaitGroup
	running.Go(command)
	time.Sleep(delay)
	fault()
	running.Wait()
}

// kill cuts the power of a node for a while.
func (w *world) kill(s *site, n int) {
	s.PowerLoss(n)
	time.Sleep(2 * time.Second)
	must(s.Start(n))
	w.count("power losses")
}

// killer returns a fault that hits the node which now runs a site's side of the pair.
func (w *world) killer(s *site) func() {
	n := int(get(s.WaitLeaders(w.Context()))[0].LeaderStore)
	return func() { w.kill(s, n) }
}

func (w *world) cutLink() {
	w.eachLink(w.primary.Net.Cut)
	time.Sleep(3 * time.Second)
	w.eachLink(w.primary.Net.Heal)
	w.count("cuts")
}

// reshape changes a random range of a site.
func (w *world) reshape(s *site) {
	id := w.id(s)
	ctx, cancel := context.WithTimeout(w.Context(), 5*time.Second)
	defer cancel()
	ranges, err := s.Ranges(ctx)
	if err != nil {
		return
	}
	r := ranges[1+rand.N(len(ranges)-1)]
	what := []string{"splits", "splits", "merges", "transfers", "moves"}[rand.N(5)]
	switch what {
	case "splits":
		at := [][]byte{keys.Plain(id, account(rand.N(accounts))), keys.Plain(id, []byte("m")), keys.StreamPrefix(id, []byte(room(rand.N(rooms)))),
			keys.StreamRecord(id, []byte("log0"), 1+rand.N[uint64](600))}
		_, err = s.admin.SplitRange(ctx, at[rand.N(len(at))])
	case "merges":
		_, err = s.admin.MergeRange(ctx, r.Id, 0)
	case "transfers":
		err = s.admin.TransferLeader(ctx, r.Id, r.Replicas[rand.N(len(r.Replicas))].StoreId)
	case "moves":
		free := uint64(1 + 2 + 3 + 4)
		for _, each := range r.Replicas {
			free -= each.StoreId
		}
		err = s.admin.MoveReplica(ctx, r.Id, r.LeaderStore, free)
	}
	if err == nil {
		w.count(what)
	}
}

// checkReplicas compares the replicas of each range of a site, which includes their journals.
func (w *world) checkReplicas(s *site) {
	for _, r := range get(s.WaitLeaders(w.Context())) {
		var v interface {
			GetResult() vipkvpb.VerificationResult
		}
		persist(w.Context(), func() (err error) { v, err = s.admin.VerifyRange(w.Context(), r.Start); return err })
		if v.GetResult() != vipkvpb.VerificationResult_VERIFICATION_RESULT_EQUAL {
			w.Errorf("the replicas of a range: %v", v)
		}
	}
}
