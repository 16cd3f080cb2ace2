package main

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/vipkv/vipkv/chaos/measure"
	"github.com/vipkv/vipkv/chaos/observe"
	"github.com/vipkv/vipkv/chaos/workload/ledger"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/wait"
)

// catchUpTimeout bounds the wait for all users of a gateway.
const catchUpTimeout = 10 * time.Minute

// gateway follows the inboxes of the first users with one client, as the server of a chat does.
type gateway struct {
	client   *client.Client
	users    int
	catchUps atomic.Int64
	ledger   ledger.Ledger[[2]string] // by user and conversation

	mu      sync.Mutex
	failure error // of a loop
}

// whileOnline brings the first users online, calls f, and returns when the nodes have noticed that they have left.
func (o *onlineRun) whileOnline(ctx context.Context, users int, f func(*gateway) error) error {
	g := &gateway{client: o.client, users: users}
	online, goOffline := context.WithCancel(ctx)
	var loops sync.WaitGroup
	first, profiled := users == o.users && o.firstStart == 0, func() error { return nil }
	if first {
		profiled = o.profile(ctx, "start", 0)
	}
	began := time.Now()
	for user := range users {
		loops.Go(func() { g.follow(online, userName(user)) })
	}
	err := g.awaitCatchUps(ctx, int64(users))
	took := time.Since(began)
	if err = errors.Join(err, profiled()); err == nil {
		if fmt.Printf("%d users are live after %.1f s.\n", users, took.Seconds()); first {
			o.firstStart = took
		}
		err = f(g)
	}
	goOffline()
	loops.Wait()
	return errors.Join(err, g.failure, wait.Real{}.Sleep(ctx, time.Second))
}

func (g *gateway) follow(ctx context.Context, user string) {
	o := client.FollowOptions{FromNow: true, OnLive: func() { g.catchUps.Add(1) }}
	for u, err := range g.client.FollowInbox(ctx, user, &client.FollowState{}, o) {
		if err != nil && ctx.Err() == nil {
			g.mu.Lock()
			g.failure = fmt.Errorf("follow %s: %w", user, err)
			g.mu.Unlock()
		}
		for _, r := range u.Records {
			g.ledger.Received([2]string{user, u.Stream}, r.Seq, r.Body)
		}
	}
}

func (g *gateway) awaitCatchUps(ctx context.Context, n int64) (err error) {
	done := observe.Poll(ctx, catchUpTimeout, func() bool {
		g.mu.Lock()
		defer g.mu.Unlock()
		err = g.failure
		return err != nil || g.catchUps.Load() >= n
	})
	if !done {
		return errors.Join(ctx.Err(), fmt.Errorf("%d users are not live", n-g.catchUps.Load()))
	}
	return err
}

// send sends a message that holds the time at which it was due, to a conversation whose members are all online.
func (g *gateway) send(ctx context.Context, call measure.Call) error {
	room, body := rand.IntN(g.users), make([]byte, messageBytes)
	binary.BigEndian.PutUint64(body, uint64(call.Due.UnixNano()))
	sent, err := g.client.Send(ctx, roomName(room), roomMember(room, rand.IntN(roomSize)), client.Record{Body: body}, client.SendOptions{})
	for n := 0; n < roomSize && err == nil; n++ {
		g.ledger.Acknowledged([2]string{roomMember(room, n), roomName(room)}, sent.Seq, body, call.Due)
	}
	return err
}

// measureDelivery measures the time from each send to each of its deliveries. The first window only warms up.
func (g *gateway) measureDelivery(ctx context.Context, windows int, d time.Duration) (all []figures, _ error) {
	for range 1 + windows {
		got, wrong, err := g.takeDeliveries(ctx, measure.Load{Rate: sendRate}.Run(ctx, d, g.send))
		if err != nil {
			return nil, err
		}
		if len(got) == 0 || ctx.Err() != nil {
			return nil, errors.Join(ctx.Err(), errors.New("no message was delivered"))
		}
		all = append(all, figures{p50: measure.Quantile(got, .5), p99: measure.Quantile(got, .99), failures: float64(wrong)})
	}
	all[1][failures] += all[0][failures]
	return all[1:], nil
}

// takeDeliveries waits for the deliveries of the messages that were sent since its last call. It returns their latencies, and
// the number of failed sends and of deliveries that are too many.
func (g *gateway) takeDeliveries(ctx context.Context, sends measure.Tally) (millis []float64, wrong int, _ error) {
	observe.Poll(ctx, hangTimeout, g.ledger.Complete) // Take names what is missing
	r, err := g.ledger.Take()
	return r.Millis(time.Time{}), sends.Calls - sends.Served + r.Surplus, err
}
