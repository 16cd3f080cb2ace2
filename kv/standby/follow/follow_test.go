package follow_test

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/vipkv/vipkv/kv/standby/follow"
	"github.com/vipkv/vipkv/kv/tenant"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/safepoint"
	"github.com/vipkv/vipkv/proto/storage"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
)

func errKilled() error { return rpcerr.Invalid("node", "was killed") }

func noise(size int) string {
	b := make([]byte, size)
	get(rand.NewChaCha8([32]byte{}).Read(b))
	return string(b)
}

func TestFirstCopyContinuesAfterEachCommand(t *testing.T) {
	for n, killed := 0, true; killed; n++ {
		withPair(t, 1, func(p *pair) {
			for range 5 { // pages end between the versions of a key
				p.east.put(inEast, "large", noise(300<<10))
			}
			p.east.append(inEast, 3)
			p.west.split(keys.Plain(inWest, []byte("c")))
			failed := p.west.failFrom(n, errKilled())
			run(p.f, 0, p.tenants...)
			killed = failed()
			if _, err := p.f.Open(p.Context(), []proto.TenantID{inWest}); !errors.Is(err, follow.ErrCopying) {
				p.Fatalf("opening after %d commands: %v", n, err)
			}
			p.east.append(inEast, 1)
			p.east.put(inEast, "before", "changed")
			p.east.collect(inEast)
			p.f = p.west.follower(p.east.feed())
			p.follow()
			p.checkEqual()
		})
	}
}

func TestPromotionKeepsWholeRounds(t *testing.T) {
	for n, killed := 0, true; killed; n++ {
		withPair(t, 1, func(p *pair) {
			p.follow()
			want, written := p.east.rows(inEast), p.east.now()
			for _, key := range []string{"a", "m", "z"} {
				p.east.put(inEast, key, "new")
				p.west.split(keys.Plain(inWest, []byte(key)))
			}
			failed := p.west.failFrom(n, errKilled())
			err := p.f.CatchUp(p.Context(), p.tenants, 0)
			if killed = failed(); killed != (err != nil) {
				p.Fatalf("killed: %v, but catching up returns %v", killed, err)
			}
			if p.promote() > written {
				want = p.east.rows(inEast)
			}
			if !bytes.Equal(p.west.rows(inWest), want) || p.west.journalBytes() > 0 {
				p.Fatalf("after %d commands, the rows are not those of the promotion's timestamp, or entries are left", n)
			}
		})
	}
}

func TestRoundWaitsForProposals(t *testing.T) {
	withPair(t, 1, func(p *pair) {
		p.follow()
		p.east.onProposal = func() { time.Sleep(100 * time.Millisecond) }
		go p.east.put(inEast, "slow", "v")
		synctest.Wait()
		p.catchUp()
		p.follow()
		p.checkEqual()
	})
}

func TestLatePatchesAreRefused(t *testing.T) {
	withPair(t, 1, func(p *pair) {
		p.follow()
		var late *internalpb.PatchRequest
		p.west.onCommand = func(c *mvcc.Command) error {
			if patch, ok := c.Message.(*internalpb.PatchRequest); ok && late == nil {
				late = patch
			}
			return nil
		}
		for range 2 { // the second round deletes the head of the first
			p.east.append(inEast, 1)
			p.catchUp()
		}
		for _, change := range []func(){
			func() {}, func() { p.west.engine.SetLeads(proto.FirstUserRange, true) }, func() { p.west.split(keys.Plain(inWest, nil)) },
		} {
			change()
			get(p.west.send(inWest, late))
			p.checkEqual()
		}
		p.promote()
		if _, err := p.west.send(inWest, &internalpb.PatchRequest{Batch: late.Batch, Step: uint64(p.west.now())}); err == nil {
			p.Error("a primary has accepted a patch")
		}
	})
}

func TestOvertakenFollowerUndoesNothing(t *testing.T) {
	withPair(t, 1, func(p *pair) {
		p.follow()
		var paused atomic.Bool
		p.west.onCommand = func(c *mvcc.Command) error {
			if c.Kind == mvcc.KindWrite && !paused.Swap(true) {
				p.east.append(inEast, 1)
				must(p.west.follower(p.east.feed()).CatchUp(p.Context(), p.tenants, 0))
			}
			return nil
		}
		p.east.append(inEast, 1)
		if p.f.CatchUp(p.Context(), p.tenants, 0) == nil {
			p.Error("the paused follower has finished its round")
		}
		p.checkEqual()
	})
}

func TestDeletedStreamWithABorderOnTheStandby(t *testing.T) {
	withPair(t, 1, func(p *pair) {
		p.east.append(inEast, 300)
		p.follow()
		p.west.split(keys.StreamRecord(inWest, []byte("log"), 150))
		get(p.east.send(inEast, &vipkvpb.DeleteStreamRequest{Stream: []byte("log")}))
		p.east.collect(inEast)
		p.east.collect(inEast)
		p.catchUp()
		p.checkEqual()
		p.promote()
		p.west.append(inWest, 1)
	})
}

func TestStreamWithoutItsHeadKeepsItsLastRecordsWithTheTail(t *testing.T) {
	withPair(t, 1, func(p *pair) {
		p.east.append(inEast, 600)
		p.east.append(inEast, 100)
		p.east.ahead = time.Hour // their ids expire, so more records stay open than an id block has
		p.east.append(inEast, 1)
		p.east.append(inEast, 39)
		open := keys.StreamRecord(inEast, []byte("log"), 605)
		if bytes.Equal(get(mvcc.SplitPoint(p.east.engine.NewView(), open)), open) {
			p.Fatal("the record is not open")
		}
		var b storage.Batch
		b.DeleteRange(keys.DataSpan(keys.StreamTail(inEast, []byte("log")), nil))
		must(p.east.engine.Store().Apply(&b))
		for seq, want := range map[uint64]bool{100: true, 605: false, 730: false} {
			key := keys.StreamRecord(inEast, []byte("log"), seq)
			if splits := bytes.Equal(get(mvcc.SplitPoint(p.east.engine.NewView(), key)), key); splits != want {
				p.Errorf("a split at record %d: %v", seq, splits)
			}
		}
	})
}

func TestOpenWaitsForTheClock(t *testing.T) {
	withPair(t, 1, func(p *pair) {
		p.east.ahead = 45 * time.Second
		p.east.put(inEast, "k", "east")
		p.follow()
		_, err := p.f.Open(p.Context(), []proto.TenantID{inWest})
		p.west.ahead = 30 * time.Second
		p.promote()
		if p.west.put(inWest, "k", "west"); err == nil {
			p.Error("a clock that is far behind is not reported")
		}
	})
}

func TestSwitchAndBack(t *testing.T) {
	withPair(t, 1, func(p *pair) {
		ctx, ids, back := p.Context(), []proto.TenantID{inEast}, follow.Tenant{Local: inEast, Remote: inWest, Journal: 1}
		p.follow()
		p.east.put(inEast, "k", "cached")
		get(p.east.read(inEast, "k", 0))
		p.east.store(inEast, proto.Pairing{Journal: 1, Standby: true})
		must(p.east.Confirm(ctx, ids))
		_, readErr := p.east.read(inEast, "k", 0)
		_, writeErr := p.east.send(inEast, &vipkvpb.DeleteRequest{Key: []byte("k")})
		if !errors.As(readErr, new(*rpcerr.NotPrimaryError)) || !errors.As(writeErr, new(*rpcerr.NotPrimaryError)) {
			p.Fatalf("a standby answers %v and %v", readErr, writeErr)
		}
		cut, f := p.east.now(), p.east.follower(p.west.feed())
		must(f.Follow(ctx, ids, cut))
		run(f, time.Minute, back) // it must keep the entries that west has yet to read
		must(p.f.CatchUp(ctx, p.tenants, cut))
		p.promote()
		p.west.put(inWest, "k", "west")
		time.Sleep(time.Second)
		must(f.Follow(ctx, ids, p.east.now())) // by a node that was paused in the switch
		run(f, 2*time.Second, back)
		if p.checkEqual(); p.east.journalBytes()+p.west.journalBytes() > 0 {
			p.Error("entries are left")
		}
		get(f.Open(ctx, ids))
		p.east.store(inEast, proto.Pairing{})
		if value := get(p.east.read(inEast, "k", 0)); value != "west" {
			p.Errorf("east reads %q", value)
		}
	})
}

func TestOpenTakesThePrimarysSafePoint(t *testing.T) {
	withPair(t, 1, func(p *pair) {
		p.follow()
		collected := p.east.now()
		p.east.put(inEast, "before", "kept")
		p.east.collect(inEast)
		kept := p.east.now()
		p.east.put(inEast, "before", "newest")
		p.follow()
		p.west.put(inWest+1, "neighbour", "garbage")
		p.west.put(inWest+1, "neighbour", "v")
		p.west.collect(inWest)
		p.checkEqual()
		planned := mvcc.NewWalk(p.west.now()).WithPairings(p.west.Pairing, p.west.now())
		p.promote()
		if _, err := p.west.exec.Collect(p.Context(), proto.FirstUserRange, planned); err == nil {
			p.Error("a walk from before the opening goes on")
		}
		if value := get(p.west.read(inWest, "before", kept)); value != "kept" {
			p.Errorf("the past reads %q", value)
		}
		for tenant, at := range map[proto.TenantID]proto.Timestamp{inWest: collected, inWest + 1: kept} {
			if _, err := p.west.read(tenant, "before", at); !errors.As(err, new(*rpcerr.BelowSafePointError)) {
				p.Errorf("a collected version of tenant %d: %v", tenant, err)
			}
		}
		p.east.collect(inEast)
		p.west.collect(inWest)
		p.checkEqual()
	})
}

func TestOpenSplitsForManySafePoints(t *testing.T) {
	withPair(t, 5*safepoint.PartsMax, func(p *pair) {
		p.follow()
		for _, each := range p.tenants {
			p.west.wanted = p.west.wanted.Append(each.Local, p.west.now())
		}
		p.promote()
		for _, point := range p.west.wanted {
			state := get(p.west.engine.Begin(p.Context(), p.west.rangeOf(keys.TenantPrefix(point.First))))
			if safepoint.Of(state.Past, point.First) != point.At || len(state.Past.Tenants) > 2*safepoint.PartsMax {
				p.Fatalf("tenant %d lies in a range with %v", point.First, state.Past)
			}
		}
	})
}

func TestBacklogOfAStuckTenantDelaysNoOther(t *testing.T) {
	withPair(t, 2, func(p *pair) {
		p.follow()
		p.east.split(keys.Plain(inEast, []byte("1")))
		p.west.split(keys.TenantPrefix(inWest + 1))
		from := p.east.now()
		for i := range 30 {
			p.east.put(inEast, fmt.Sprint(i%2), noise(400<<10))
		}
		round := get(p.east.Round(p.Context(), &internalpb.JournalRoundRequest{
			Tenants: []*internalpb.JournalTenant{{Id: uint32(inEast), Journal: 1, At: uint64(from)}}}))
		if !round.More || len(round.Entries) != mvcc.JournalRoundBytes/(400<<10) {
			p.Errorf("a round has %d entries", len(round.Entries))
		}
		p.east.put(inEast+1, "k", "v")
		p.west.onCommand = func(c *mvcc.Command) error {
			if c.Tenant == inWest && c.Kind == mvcc.KindWrite {
				return errKilled()
			}
			return nil
		}
		p.follow()
		if status := get(p.f.Status(p.Context())); status[inWest].Err == nil || !bytes.Equal(p.east.rows(inEast+1), p.west.rows(inWest+1)) {
			p.Errorf("with one tenant stuck: %+v", status)
		}
		p.west.onCommand = nil
		p.follow()
		p.checkEqual()
	})
}

func TestIdleRoundOfManyTenantsIsOneCommand(t *testing.T) {
	withPair(t, 300, func(p *pair) {
		run(p.f, 4*time.Second, p.tenants...)
		p.checkEqual()
		eastFailed, westFailed := p.east.failFrom(1, errKilled()), p.west.failFrom(0, errKilled())
		time.Sleep(500 * time.Millisecond)
		before := p.east.now()
		run(p.f, 0, p.tenants...)
		if eastFailed() || westFailed() || get(p.f.Status(p.Context()))[inWest+299].Applied < before {
			p.Error("one command is not enough")
		}
	})
}

func TestDroppedJournalLeavesThePromotableState(t *testing.T) {
	withPair(t, 1, func(p *pair) {
		ctx, ids := p.Context(), []proto.TenantID{inEast}
		p.follow()
		want := p.east.rows(inEast)
		for range 100 {
			p.east.put(inEast, "k", "v")
		}
		time.Sleep(25 * time.Hour)
		if full := get(p.east.Backlog(ctx, ids)).Full(p.east.now()); len(full) != 1 || p.east.Drop(ctx, ids) == nil {
			p.Fatalf("%v are full, or a journal in use was dropped", full)
		}
		p.east.store(inEast, proto.Pairing{})
		must(p.east.Drop(ctx, ids))
		if p.east.put(inEast, "k", "v"); p.east.journalBytes() > 0 {
			p.Error("entries are left")
		}
		p.east.store(inEast, proto.Pairing{Journal: 2})
		if err := p.f.CatchUp(ctx, p.tenants, 0); !errors.Is(err, follow.ErrJournalGone) {
			p.Errorf("following another journal: %v", err)
		}
		if p.promote(); !bytes.Equal(p.west.rows(inWest), want) {
			p.Error("the standby has changed")
		}
	})
}

func TestErasedTenantLeavesNoEntries(t *testing.T) {
	withPair(t, 1, func(p *pair) {
		p.follow()
		p.east.put(inEast, "k", "v")
		p.catchUp()
		for tenant, s := range map[proto.TenantID]*site{inEast: p.east, inWest: p.west} {
			before := s.journalBytes()
			get(s.send(tenant, &internalpb.EraseTenantRequest{From: keys.TenantPrefix(tenant)}))
			if before == 0 || s.journalBytes()+len(s.rows(tenant)) > 0 {
				p.Errorf("tenant %d had %d bytes of entries, and has %d", tenant, before, s.journalBytes())
			}
		}
	})
}

func TestVerifyTellsDamageFromNewWrites(t *testing.T) {
	withPair(t, 1, func(p *pair) {
		p.east.put(inEast, "damaged", "v")
		p.follow()
		verify := func() follow.Verdict { return get(p.f.Verify(p.Context(), p.tenants[0], nil)) }
		if v := verify(); v.Rows != 2 || v.Differing+v.Skipped > 0 || len(v.Resume) > 0 {
			p.Errorf("of equal sides: %+v", v)
		}
		p.east.onCommand = func(c *mvcc.Command) error {
			if c.Raw {
				p.east.append(inEast, 1)
			}
			return nil
		}
		if v := verify(); v.Differing > 0 || v.Skipped == 0 {
			p.Errorf("under writes: %+v", v)
		}
		var b storage.Batch
		b.DeleteRange(keys.DataSpan(keys.Plain(inWest, []byte("d")), keys.Plain(inWest, []byte("e"))))
		b.Set(keys.Version(keys.Plain(inWest, []byte("extra")), 5), nil)
		must(p.west.engine.Store().Apply(&b))
		if v := verify(); v.Differing != 2 || string(v.FirstDifference) != "kdamaged" {
			p.Errorf("with a missing and an extra row: %+v", v)
		}
	})
}

func TestRolledBackStandbySkipsNoEntries(t *testing.T) {
	withPair(t, 2, func(p *pair) {
		const key = "standby/positions"
		ctx := p.Context()
		p.follow()
		image, _, _, err := p.west.kv.Get(ctx, key)
		must(err)
		before := get(p.f.Status(ctx))[inWest].Received
		p.east.put(inEast, "k", "trimmed")
		run(p.f, 2*time.Second, p.tenants[0])
		late := &internalpb.JournalTenant{Id: uint32(inEast), Journal: 1, At: uint64(before)}
		get(p.east.feed().Trim(ctx, &internalpb.JournalTrimRequest{Tenants: []*internalpb.JournalTenant{late}}))
		must(p.west.kv.Commit(ctx, nil, []tenant.Mutation{{Key: key, Value: image}}))
		p.f = p.west.follower(p.east.feed())
		if err := p.f.CatchUp(ctx, p.tenants, 0); !errors.Is(err, follow.ErrRolledBack) {
			p.Errorf("catching up: %v", err)
		}
		if status := get(p.f.Status(ctx)); status[inWest].Received != before || status[inWest+1].Received <= before {
			p.Errorf("only the second tenant may pass %d: %+v", before, status)
		}
	})
}

func TestOvertakenFollowerSeesNoRollback(t *testing.T) {
	withPair(t, 1, func(p *pair) {
		p.follow()
		var paused atomic.Bool
		p.east.onCommand = func(*mvcc.Command) error {
			if !paused.Swap(true) {
				run(p.west.follower(p.east.feed()), 2*time.Second, p.tenants...)
			}
			return nil
		}
		if err := p.f.CatchUp(p.Context(), p.tenants, 0); err == nil || errors.Is(err, follow.ErrRolledBack) {
			p.Errorf("the paused follower: %v", err)
		}
	})
}

// Rows change before and behind the pages. Each follower is stopped after some seconds, and some lose their cluster earlier.
func TestLongFirstCopyKeepsTheJournalShort(t *testing.T) {
	for seed := range uint64(2) {
		withPair(t, 1, func(p *pair) {
			const ranges = 60
			p.fillRanges(ranges)
			random, began, estimates := rand.New(rand.NewPCG(seed, 0)), time.Now(), 0
			slow := tapped{p.east.feed(), func(*internalpb.JournalRowsResponse) {
				p.east.append(inEast, 1) // it deletes the stream's previous head
				p.east.put(inEast, fmt.Sprint("k", random.IntN(ranges)), "new")
				get(p.east.send(inEast, &vipkvpb.DeleteRequest{Key: fmt.Append(nil, "k", random.IntN(ranges))}))
				time.Sleep(3 * time.Second)
				if get(p.f.Status(p.Context()))[inWest].Copy.GetLeftMs() > 0 {
					estimates++
				}
			}}
			for attempt := 0; !get(p.f.Status(p.Context()))[inWest].Consistent; attempt++ {
				p.f, p.west.onCommand = p.west.follower(slow), nil
				if attempt%2 == 1 {
					p.west.failFrom(random.IntN(8), errKilled())
				}
				run(p.f, 20*time.Second, p.tenants...)
				oldest := get(p.east.Backlog(p.Context(), []proto.TenantID{inEast})).Oldest[inEast]
				if age := time.Since(time.UnixMilli(oldest.Physical())); oldest != 0 && age > time.Minute || attempt > 30 {
					p.Fatalf("after %v, the journal is %v old", time.Since(began), age)
				}
			}
			p.west.onCommand = nil
			p.follow()
			if p.checkEqual(); time.Since(began) < 3*time.Minute || estimates == 0 {
				p.Errorf("the copy took %v, with %d estimates", time.Since(began), estimates)
			}
		})
	}
}

func TestJobJustBeforeATickIsNotRepeatedAtOnce(t *testing.T) {
	withPair(t, 1, func(p *pair) {
		p.follow()
		time.Sleep(time.Until(time.Now().Truncate(time.Second).Add(2*time.Second - time.Microsecond)))
		var rounds atomic.Int64
		p.east.onCommand = func(*mvcc.Command) error {
			if rounds.Add(1) > 100 {
				time.Sleep(time.Second)
			}
			return nil
		}
		if run(p.f, 0, p.tenants...); rounds.Load() != 1 {
			p.Errorf("%d rounds", rounds.Load())
		}
	})
}
