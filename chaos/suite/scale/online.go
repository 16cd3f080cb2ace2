package scale

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/vipkv/vipkv/chaos/measure"
	"github.com/vipkv/vipkv/chaos/observe"
	"github.com/vipkv/vipkv/chaos/workload/ledger"
	"github.com/vipkv/vipkv/kv/client"
)

// copyOf names a user's copy of a conversation.
type copyOf struct{ user, room string }

// online is the users who follow their inboxes.
type online struct {
	ledger   ledger.Ledger[copyOf]
	gateways []*client.Client // one for each node
	users    errgroup.Group   // their goroutines, which cancel ends
	cancel   context.CancelFunc
}

// GoOnline gives each node a gateway, and lets each user follow the inbox through one of them. From then on, Measure
// checks the delivery of each Send.
func (c *Cluster) GoOnline(ctx context.Context) error {
	o := &online{}
	ctx, o.cancel = context.WithCancel(ctx)
	c.online = o
	options := c.nodes.ClientOptions()
	options.Credential = c.secret
	for _, endpoint := range options.Endpoints {
		options.Endpoints = []string{endpoint}
		gateway, err := client.Open(ctx, options)
		if err != nil {
			return err
		}
		o.gateways = append(o.gateways, gateway)
	}
	var live atomic.Int64
	for i := range c.users() {
		gateway := o.gateways[i/roomMembers%len(o.gateways)]
		o.users.Go(func() error { return o.follow(ctx, gateway, user(i), sync.OnceFunc(func() { live.Add(1) })) })
	}
	if !observe.Poll(ctx, patience, func() bool { return live.Load() == int64(c.users()) }) {
		return fmt.Errorf("only %d of %d users have come online", live.Load(), c.users())
	}
	time.Sleep(3*time.Second + time.Duration(c.cfg.Ranges)*5*time.Millisecond) // the nodes subscribe to the ranges
	return nil
}

// follow notes what a user receives, until ctx ends.
func (o *online) follow(ctx context.Context, gateway *client.Client, user string, onLive func()) error {
	for u, err := range gateway.FollowInbox(ctx, user, &client.FollowState{}, client.FollowOptions{FromNow: true, OnLive: onLive}) {
		if err != nil && ctx.Err() == nil {
			return fmt.Errorf("follow the inbox of %s: %w", user, err)
		}
		for _, r := range u.Records {
			o.ledger.Received(copyOf{user, u.Stream}, r.Seq, r.Body)
		}
	}
	return nil
}

// await waits for the messages in flight, and fails unless each has arrived once and in order. It returns the mean delay of
// those that were sent from a time on.
func (o *online) await(ctx context.Context, from time.Time) (time.Duration, error) {
	observe.Poll(ctx, 10*time.Second, o.ledger.Complete) // Take names what is missing
	time.Sleep(100 * time.Millisecond)                   // duplicates arrive
	r, err := o.ledger.Take()
	if r.Surplus > 0 {
		err = errors.Join(err, fmt.Errorf("%d messages were delivered twice, or never sent", r.Surplus))
	}
	delays := r.Millis(from)
	if err != nil || len(delays) == 0 {
		return 0, err
	}
	return time.Duration(measure.Mean(delays, func(ms float64) float64 { return ms * 1e6 })), nil
}

func (o *online) close() error {
	o.cancel()
	err := o.users.Wait()
	for _, gateway := range o.gateways {
		err = errors.Join(err, gateway.Close())
	}
	return err
}
