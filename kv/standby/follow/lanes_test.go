package follow_test

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/kv/standby/follow"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// narrow is a connection that carries one round at a time, with 1 MB a second.
type narrow struct {
	follow.Source
	old    bool // the primary ignores BytesMax, as release 0.6.0 does
	turn   chan struct{}
	rounds atomic.Int64
}

func (n *narrow) Round(ctx context.Context, req *internalpb.JournalRoundRequest) (*internalpb.JournalRoundResponse, error) {
	if n.old {
		req.BytesMax = 0
	}
	n.rounds.Add(1)
	round, err := n.Source.Round(ctx, req)
	n.turn <- struct{}{}
	time.Sleep(time.Duration(gproto.Size(round)) * time.Microsecond)
	<-n.turn
	return round, err
}

// The first tenant writes a backlog of 20 s, and the second one goes on writing.
func TestBacklogOnANarrowLinkDelaysNoOther(t *testing.T) {
	const fullRound = 4200 * time.Millisecond
	for name, c := range map[string]struct {
		old, bounded bool
		burstBytes   int // which the second tenant writes every five seconds
		lagMax       time.Duration
	}{
		"quiet":                 {lagMax: time.Second},
		"busy":                  {burstBytes: 300 << 10, lagMax: 3 * fullRound},
		"busy with a bound":     {bounded: true, burstBytes: 300 << 10, lagMax: time.Second},
		"old primary":           {old: true, lagMax: time.Second + fullRound},
		"old primary and bound": {old: true, bounded: true, lagMax: time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			withPair(t, 2, func(p *pair) {
				p.tenants[1].Bounded = c.bounded
				p.follow()
				var lanes [follow.Lanes]*narrow
				for l := range lanes {
					lanes[l] = &narrow{Source: p.east.feed(), old: c.old, turn: make(chan struct{}, 1)}
				}
				p.f = p.west.followerOn(p.east.feed(), func(l follow.Lane) follow.Source { return lanes[l] })
				p.east.put(inEast+1, "k", noise(c.burstBytes))
				for i := range 20 {
					p.east.put(inEast, fmt.Sprint(i), noise(1_000_000))
				}
				var following sync.WaitGroup
				following.Go(func() { run(p.f, time.Minute, p.tenants...) })
				var lag time.Duration
				for i := 1; i < 250; i++ {
					if time.Sleep(100 * time.Millisecond); i%50 == 0 {
						p.east.put(inEast+1, "k", noise(c.burstBytes))
					}
					lag = max(lag, time.Since(time.UnixMilli(get(p.f.Status(p.Context()))[inWest+1].Applied.Physical())))
				}
				if p.Logf("the longest lag is %v", lag); lag > c.lagMax {
					p.Errorf("it must not exceed %v", c.lagMax)
				}
				time.Sleep(20 * time.Second)
				synctest.Wait()
				before := lanes[follow.Loud].rounds.Load()
				if following.Wait(); lanes[follow.Loud].rounds.Load() != before {
					p.Error("a tenant that has caught up stays loud")
				}
				p.checkEqual()
			})
		})
	}
}
