package follow_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"time"

	"github.com/vipkv/vipkv/kv/standby/journal"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// tapped is a primary that calls a function between the read of pages and their arrival.
type tapped struct {
	journal.Feed
	onRows func(*internalpb.JournalRowsResponse)
}

func (f tapped) Rows(ctx context.Context, req *internalpb.JournalRowsRequest) (*internalpb.JournalRowsResponse, error) {
	page, err := f.Feed.Rows(ctx, req)
	if err == nil {
		f.onRows(page)
	}
	return page, err
}

// fillRanges adds ranges with one key each to the primary.
func (p *pair) fillRanges(n int) {
	for i := range n {
		p.east.split(keys.Plain(inEast, fmt.Append(nil, "k", i)))
		p.east.put(inEast, fmt.Sprint("k", i), "as long too")
	}
}

func TestFirstCopyReadsSeveralRangesAtOnce(t *testing.T) {
	for name, want := range map[string]int{"new": 11, "gate closed": 64, "older primary": 64} {
		withPair(t, 1, func(p *pair) {
			if p.fillRanges(63); name == "gate closed" {
				p.west.version = version.Resumption - 1
			}
			calls := 0
			p.f = p.west.follower(tapped{p.east.feed(), func(page *internalpb.JournalRowsResponse) {
				if calls++; name == "older primary" {
					page.More = nil
				}
			}})
			p.follow()
			if p.checkEqual(); calls != want {
				p.Errorf("%s: 64 ranges took %d calls, want %d", name, calls, want)
			}
		})
	}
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
