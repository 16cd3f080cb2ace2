package scale

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"runtime/pprof"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/vipkv/vipkv/chaos/bubble"
	"github.com/vipkv/vipkv/chaos/observe"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/node"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/storage"
	"github.com/vipkv/vipkv/raftstore/engine"
)

const (
	// NodeLabel is the key of a profiler label that the goroutines of all nodes have.
	NodeLabel = "node"

	// zoneTrip is the time of a round trip between zones, and syncTime that of a sync of the log.
	zoneTrip, syncTime = 1500 * time.Microsecond, 1500 * time.Microsecond
	// meanJitter is what the network adds to the delay of a link.
	meanJitter = 50 * time.Microsecond
	// patience bounds each wait, in virtual time.
	patience = 5 * time.Minute
)

// Config describes a Cluster with one tenant.
type Config struct {
	// Dir is an empty directory for keys and identities.
	Dir   string
	Nodes int
	// Ranges is the number of equal parts into which the keys or the conversations are split.
	Ranges int
	// Keys and Rooms are the numbers of keys and of conversations. One of them must be 0.
	Keys, Rooms int
	// Workers is the number of each store's workers. Default 1, on any machine.
	Workers int
	// RoundTrip is the time of a round trip between two nodes. Default 1.5 ms. The clients are near all nodes.
	RoundTrip time.Duration
}

// Cluster is a balanced cluster with data. It must run in a bubble of testing/synctest. Its calls, such as Put, are safe for
// concurrent use, and its other methods are not.
type Cluster struct {
	cfg    Config
	nodes  *bubble.Cluster
	admin  *client.Admin
	tenant proto.TenantID
	secret string         // the tenant's credential
	client *client.Client // makes all calls
	slow   atomic.Bool    // syncs take syncTime
	online *online        // nil until GoOnline
}

// slowEngine is an engine whose syncs take syncTime while slow is true.
type slowEngine struct {
	engine.Engine
	slow *atomic.Bool
}

func (e slowEngine) Commit(b *storage.Batch, sync bool) error {
	err := e.Engine.Commit(b, sync)
	if sync && e.slow.Load() {
		time.Sleep(syncTime)
	}
	return err
}

// Start starts the nodes, writes and splits the data, and waits until the placement driver has spread the ranges.
func Start(ctx context.Context, cfg Config) (_ *Cluster, err error) {
	cfg.Workers, cfg.RoundTrip = cmp.Or(cfg.Workers, 1), cmp.Or(cfg.RoundTrip, zoneTrip)
	c := &Cluster{cfg: cfg}
	o := bubble.Options{Dir: cfg.Dir, UntrackedDisks: true, Workers: cfg.Workers, Amend: func(_ int, n *node.Config) {
		n.CacheBytes, n.LoadCapacity = 256<<20, 160_000 // so high that the load moves nothing
		n.WrapEngine = func(e engine.Engine) engine.Engine { return slowEngine{e, &c.slow} }
	}}
	pprof.Do(ctx, pprof.Labels(NodeLabel, "true"), func(ctx context.Context) {
		if c.nodes, err = bubble.NewEmpty(o); err != nil {
			return
		}
		for n := 0; n < cfg.Nodes && err == nil; n++ {
			_, err = c.nodes.Add()
		}
	})
	for _, step := range []func(context.Context) error{c.createTenant, c.fill, c.split, c.settle, c.slowDown, c.learnRoutes} {
		if err == nil {
			err = step(ctx)
		}
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("start %d nodes with %d ranges: %w", cfg.Nodes, cfg.Ranges, err), c.Close())
	}
	return c, nil
}

// Close stops the clients and the nodes.
func (c *Cluster) Close() (err error) {
	if c.online != nil {
		err = c.online.close()
	}
	err = errors.Join(err, c.nodes.CloseClients())
	// The nodes stop at the same time, because those that remain would repair the cluster. Stop touches only its own node.
	return errors.Join(err, each(c.nodes.Len(), c.cfg.Nodes, func(i int) error {
		if !c.nodes.Running(i + 1) {
			return nil
		}
		return c.nodes.Stop(i + 1)
	}))
}

func (c *Cluster) createTenant(ctx context.Context) (err error) {
	if err := c.nodes.WaitHealthy(ctx, c.cfg.Nodes); err != nil {
		return err
	}
	if c.admin, err = c.nodes.Admin(ctx); err != nil {
		return err
	}
	tenant, secret, err := c.admin.CreateTenant(ctx, "large")
	if err != nil {
		return err
	}
	c.tenant, c.secret = proto.TenantID(tenant.GetId()), secret
	c.client, err = c.nodes.Open(secret)
	return err
}

// each calls f for 0 to n-1, from some concurrent callers, and returns the first error.
func each(n, callers int, f func(i int) error) error {
	var g errgroup.Group
	g.SetLimit(callers)
	for i := range n {
		g.Go(func() error { return f(i) })
	}
	return g.Wait()
}

func (c *Cluster) fill(ctx context.Context) error {
	const batch = 500
	for first := 0; first < c.cfg.Keys; first += batch {
		var txn client.Transaction
		for i := first; i < min(first+batch, c.cfg.Keys); i++ {
			txn.Mutations = append(txn.Mutations, client.Mutation{Key: key(i), Value: random(valueBytes)})
		}
		if _, err := c.client.Commit(ctx, txn); err != nil {
			return err
		}
	}
	return each(c.cfg.Rooms, 32, func(i int) error {
		changes := client.MemberChanges{Record: &client.Record{}}
		for n := range roomMembers {
			changes.Set = append(changes.Set, client.Member{User: user(c.member(i, n))})
		}
		_, err := c.client.SetMembers(ctx, room(i), changes)
		return err
	})
}

// firstOf returns the number of the first key or conversation in a part.
func (c *Cluster) firstOf(part int) int { return part * (c.cfg.Keys + c.cfg.Rooms) / c.cfg.Ranges }

func (c *Cluster) split(ctx context.Context) error { return c.splitParts(ctx, 0, c.cfg.Ranges) }

// splitParts splits the range with the parts from first to end-1 in the middle, and then both halves.
func (c *Cluster) splitParts(ctx context.Context, first, end int) error {
	middle := (first + end) / 2
	if middle == first {
		return nil
	}
	at := keys.Plain(c.tenant, key(c.firstOf(middle)))
	if c.cfg.Rooms > 0 {
		at = keys.StreamPrefix(c.tenant, []byte(room(c.firstOf(middle))))
	}
	err := observe.WaitFor(ctx, patience, "split a range", func() (string, error) {
		if _, err := c.admin.SplitRange(ctx, at); err != nil { // the placement driver may be moving it
			return err.Error(), nil
		}
		return "", nil
	})
	if err != nil {
		return err
	}
	bounds, callers := []int{first, middle, end}, 1+min(1, (end-first)*16/c.cfg.Ranges) // up to 32 splits at a time
	return each(2, callers, func(half int) error { return c.splitParts(ctx, bounds[half], bounds[half+1]) })
}

// settle waits until no leader or replica has moved for two seconds, and the placement driver has no operator.
func (c *Cluster) settle(ctx context.Context) error {
	var last string
	for began, calm := time.Now(), 0; calm < 2; calm++ {
		time.Sleep(time.Second)
		ranges, err := c.nodes.Ranges(ctx)
		if err != nil {
			return err
		}
		operators, err := c.admin.ListOperators(ctx, 0)
		if err != nil {
			return err
		}
		now := fmt.Sprint("terms ", ranges.TermSum(), ", leaders ", ranges.Leaders(), ", replicas ", ranges.Replicas())
		if now != last || len(operators) > 0 {
			last, calm = now, -1
		}
		if time.Since(began) > patience {
			return fmt.Errorf("the ranges still move after %v: %s", patience, now)
		}
	}
	return nil
}

// slowDown gives the links and the disks their delays. Until then, they are fast, which saves idle time.
func (c *Cluster) slowDown(context.Context) error {
	for _, from := range c.addrs() {
		for _, to := range c.addrs() {
			c.nodes.Net.Delay(from, to, c.cfg.RoundTrip/2-meanJitter)
		}
	}
	c.slow.Store(true)
	return nil
}

func (c *Cluster) addrs() (all []string) {
	for n := range c.cfg.Nodes {
		all = append(all, c.nodes.Addr(n+1))
	}
	return all
}

// learnRoutes opens a new client, and lets it find the leader of each range.
func (c *Cluster) learnRoutes(ctx context.Context) (err error) {
	if c.client, err = c.nodes.Open(c.secret); err != nil {
		return err
	}
	return each(c.cfg.Ranges, 8, func(part int) (err error) {
		if c.cfg.Rooms > 0 {
			_, err = c.client.Latest(ctx, room(c.firstOf(part)), 1)
		} else {
			_, err = c.client.Get(ctx, key(c.firstOf(part)))
		}
		return err
	})
}

// LeadApart gives each range a leader of its own, so that each write needs the oracle of another node. There must be fewer
// ranges than three. The placement driver has no reason to move the leaders again.
func (c *Cluster) LeadApart(ctx context.Context) error {
	err := c.nodes.WaitRanges(ctx, patience, "give each range a leader of its own", func(ranges observe.Ranges) (reason string) {
		for i, r := range ranges {
			if store := uint64(i + 1); r.LeaderStore != store {
				reason = fmt.Sprintf("store %d leads range %d: %v", r.LeaderStore, r.Id, c.admin.TransferLeader(ctx, r.Id, store))
			}
		}
		return reason
	})
	return cmp.Or(err, c.settle(ctx), c.learnRoutes(ctx))
}
