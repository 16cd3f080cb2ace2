package coordinator_test

import (
	"context"
	"errors"
	"math/rand/v2"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/rpcerr"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn"
	"github.com/vipkv/vipkv/txn/mvcc"
	"github.com/vipkv/vipkv/txn/txntest"
)

// bank has accounts in several ranges, which two stores lead by turns. Each account has a counter beside it.
type bank struct {
	*world
	stores [2]*txn.Executor

	sync.Mutex
	leaders map[proto.RangeID]int // indexes of stores; -1: the range has no leader
	last    uint64                // number of request ids
}

const (
	accounts = 6
	deposit  = 100
)

func account(i int) []byte { return []byte{byte('a' + i)} }
func counter(i int) []byte { return append(account(i), 'x') }

// store is a store's view of the engine.
type store struct {
	*txntest.Engine
	b     *bank
	index int
}

func (s store) Begin(ctx context.Context, id proto.RangeID) (txn.LeaderState, error) {
	if s.b.leader(id) != s.index {
		return txn.LeaderState{}, &rpcerr.NotLeaderError{NotLeader: &vipkvpb.NotLeader{RangeId: uint64(id)}}
	}
	return s.Engine.Begin(ctx, id)
}

func (s store) Confirm(ctx context.Context, id proto.RangeID, term uint64) error {
	if _, err := s.Begin(ctx, id); err != nil {
		return err
	}
	return s.Engine.Confirm(ctx, id, term)
}

func (b *bank) leader(id proto.RangeID) int {
	b.Lock()
	defer b.Unlock()
	return b.leaders[id]
}

func (b *bank) lead(id proto.RangeID, store int) {
	b.Lock()
	defer b.Unlock()
	b.leaders[id] = store
}

// move lets the other store lead a range. Until then the range has no leader.
func (b *bank) move(id proto.RangeID) {
	next := 1 - b.leader(id)
	b.lead(id, -1)
	b.engine.SetLeads(id, false)
	b.engine.SetLeads(id, true)
	b.lead(id, next)
}

func newBank(t *testing.T) *bank {
	return newBankWith(t, func(proto.RangeID, *internalpb.Command) txntest.Fault {
		time.Sleep(rand.N(20 * time.Millisecond))
		if rand.N(10) > 0 {
			return txntest.None
		}
		return txntest.Fault(1 + rand.N(3))
	})
}

// newBankWith returns a bank that calls fault for each proposal.
func newBankWith(t *testing.T, fault func(proto.RangeID, *internalpb.Command) txntest.Fault) *bank {
	b := &bank{leaders: map[proto.RangeID]int{}, world: &world{t: t, engine: txntest.NewEngine(fault)}}
	b.split("b")
	b.split("d")
	cfg := txn.DefaultConfig()
	cfg.Oracle, cfg.Draw = &b.clock, func([]byte) {}
	cfg.SealerFor = func(context.Context, proto.TenantID) (mvcc.Sealer, error) { return txntest.Sealer{}, nil }
	cfg.Recover = func(ctx context.Context, id proto.TenantID, met *mvcc.LockedError) {
		b.whole.Recover(ctx, id, met)
	}
	for i := range b.stores {
		cfg.Engine = store{b.engine, b, i}
		b.stores[i] = txn.NewExecutor(cfg)
	}
	b.exec, b.whole = b.stores[0], b.coordinator(b)
	return b
}

// Send implements coordinator.Ranges. Like a router, it repeats a command until its outcome is known.
func (b *bank) Send(ctx context.Context, cmd *mvcc.Command) (*mvcc.Response, error) {
	for ctx.Err() == nil {
		time.Sleep(rand.N(3 * time.Millisecond))
		d := b.engine.RangeOf(cmd.Route.Key)
		for _, s := range cmd.Spans {
			if cmd.OneRange && b.engine.RangeOf(s.Start) != d {
				return nil, mvcc.ErrMultiRange
			}
		}
		routed := *cmd
		routed.Range, routed.Epoch = proto.RangeID(d.RangeId), d.Epoch.Version
		try, cancel := context.WithTimeout(ctx, rand.N(time.Second))
		resp, err := b.stores[max(0, b.leader(routed.Range))].Execute(try, &routed)
		cancel()
		if err == nil || rpcerr.RetryOf(err) == rpcerr.Final {
			return resp, err
		}
	}
	return nil, rpcerr.Ambiguous("no time is left")
}

func ask[A any](ctx context.Context, b *bank, req mvcc.Request) (answer A, err error) {
	req.Tenant = tenant
	cmd, err := mvcc.Parse(req)
	if err != nil {
		return answer, err
	}
	resp, err := b.Send(ctx, cmd)
	if err == nil {
		answer = resp.Message.(A)
	}
	return answer, err
}

// balances reads accounts at one moment, each in its range.
func (b *bank) balances(ctx context.Context, list ...int) (sums []int, versions []uint64, err error) {
	at := uint64(0)
	for _, i := range list {
		resp, err := ask[*vipkvpb.BatchGetResponse](ctx, b, mvcc.Request{
			Message: &vipkvpb.BatchGetRequest{Keys: [][]byte{account(i)}, At: at}})
		if err != nil {
			return nil, nil, err
		}
		n, err := strconv.Atoi(string(resp.Items[0].Value))
		if err != nil {
			return nil, nil, err
		}
		at, sums, versions = resp.At, append(sums, n), append(versions, resp.Items[0].Version)
	}
	return sums, versions, nil
}

func (b *bank) newID() *vipkvpb.RequestId {
	b.Lock()
	defer b.Unlock()
	b.last++
	return requestID(b.last)
}

// transfer moves money between two accounts. Sometimes it depends on a third one, too. Its coordinator may have too
// little time, and then other commands end the transaction.
func (b *bank) transfer() {
	ctx, cancel := context.WithTimeout(b.t.Context(), rand.N(8*time.Second))
	defer cancel()
	chosen := rand.Perm(accounts)[:2+rand.N(2)]
	sums, versions, err := b.balances(ctx, chosen...)
	if err != nil {
		return
	}
	r, amount := &vipkvpb.CommitRequest{RequestId: b.newID()}, 1+rand.N(5)
	for i, change := range []int{-amount, amount} {
		r.Mutations = append(r.Mutations, &vipkvpb.Mutation{Key: account(chosen[i]),
			Value: strconv.AppendInt(nil, int64(sums[i]+change), 10)})
	}
	for i, version := range versions {
		given(r, string(account(chosen[i])), version)
	}
	c := b.coordinator(b)
	_, _ = c.Commit(ctx, tenant, r)
	c.Drain()
}

func (b *bank) checkTotal() {
	sums, _, err := b.balances(b.t.Context(), rand.Perm(accounts)...)
	total := 0
	for _, n := range sums {
		total += n
	}
	if err != nil || total != accounts*deposit {
		b.t.Errorf("the accounts have %d together, %v", total, err)
	}
}

// disturb moves and splits ranges, and collects garbage, until stop is closed.
func (b *bank) disturb(stop chan struct{}) {
	for n := 0; ; n++ {
		select {
		case <-stop:
			return
		case <-time.After(rand.N(2 * time.Second)):
		}
		id := proto.RangeID(b.engine.RangeOf(keys.Plain(tenant, account(rand.N(accounts)))).RangeId)
		b.move(id)
		if splits := []string{"c", "e", "bx"}; n%4 == 0 && n/4 < len(splits) {
			b.split(splits[n/4])
		}
		walk := mvcc.NewWalk(proto.MakeTimestamp(time.Now().Add(-30*time.Second).UnixMilli(), 0))
		for done, err := false, error(nil); !done && err == nil; {
			done, err = b.stores[b.leader(id)].Collect(b.t.Context(), id, walk)
		}
	}
}

// Money and additions are neither lost nor made while ranges lose proposals, move between two stores, are split, and
// lose their old versions.
func TestBankOnTwoStores(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBank(t)
		open := &vipkvpb.CommitRequest{RequestId: b.newID()}
		for i := range accounts {
			open.Mutations = append(open.Mutations, &vipkvpb.Mutation{Key: account(i), Value: strconv.AppendInt(nil, deposit, 10)})
		}
		b.commit(open)
		const clients, rounds = 6, 25
		stop := make(chan struct{})
		var work, rest sync.WaitGroup
		rest.Go(func() { b.disturb(stop) })
		for range clients {
			work.Go(func() {
				for range rounds {
					b.transfer()
					_, err := ask[*vipkvpb.NumberResponse](t.Context(), b, mvcc.Request{
						Message: &vipkvpb.AddRequest{Key: counter(rand.N(accounts)), By: 1, RequestId: b.newID()}})
					if err != nil {
						t.Error(err)
					}
					b.checkTotal()
				}
			})
		}
		work.Wait()
		close(stop)
		rest.Wait()
		b.checkTotal()
		added := 0
		for i := range accounts {
			resp, err := ask[*vipkvpb.GetResponse](t.Context(), b, mvcc.Request{
				Message: &vipkvpb.GetRequest{Key: counter(i)}})
			n, notNumber := strconv.Atoi(string(resp.GetValue()))
			if err = errors.Join(err, notNumber); err != nil {
				t.Fatal(err)
			}
			added += n
		}
		if added != clients*rounds {
			t.Errorf("%d additions are %d", clients*rounds, added)
		}
		b.stores[1].Drain()
		b.checkClean()
	})
}
