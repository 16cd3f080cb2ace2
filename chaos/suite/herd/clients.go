package herd

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/vipkv/vipkv/chaos/measure"
	"github.com/vipkv/vipkv/chaos/workload/chat"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/wait"
)

// patience bounds each step before and after the measurement.
const patience = 2 * time.Minute

// Spec describes the clients.
type Spec struct {
	Endpoints  []string
	Credential string
	Clients    int
}

// Clients each have their own connections and the SDK's default options, and send messages to a conversation of their own.
// Every second one follows its inbox. The methods are those of a service of net/rpc, and are called one at a time.
type Clients struct {
	spec     Spec
	direct   *client.Client // prepares and checks
	users    []*user
	ledger   *chat.Ledger
	turn     atomic.Int64 // the number of sends so far
	stopLoad chan struct{}
	loads    sync.WaitGroup

	mu       sync.Mutex
	connects []time.Time // of each TCP connection
}

// user is one client. Its conversation has the same name.
type user struct {
	name    string
	follows bool
	client  atomic.Pointer[client.Client]
	stop    func() error
	state   client.FollowState
}

// each calls f for all users, a few at a time.
func (c *Clients) each(f func(context.Context, *user) error) error {
	g, ctx := errgroup.WithContext(context.Background())
	g.SetLimit(8)
	for _, u := range c.users {
		g.Go(func() error { return f(ctx, u) })
	}
	return g.Wait()
}

// Open creates the conversations, and connects the clients gradually.
func (c *Clients) Open(s Spec, _ *struct{}) (err error) {
	c.spec, c.stopLoad, c.ledger = s, make(chan struct{}), chat.NewLedger(0)
	c.direct, err = client.Open(context.Background(), client.Options{Endpoints: s.Endpoints, Credential: s.Credential, Timeout: patience})
	if err != nil {
		return err
	}
	for i := range s.Clients {
		c.users = append(c.users, &user{name: fmt.Sprint("user", i), follows: i%2 == 0})
	}
	return c.each(func(ctx context.Context, u *user) error {
		if u.follows {
			c.ledger.Expect(u.name, u.name)
		}
		err := c.ledger.Create(ctx, c.direct, u.name, u.name)
		if err = errors.Join(err, c.start(u)); err == nil {
			_, err = u.client.Load().Head(ctx, u.name)
		}
		return err
	})
}

func (c *Clients) start(u *user) error {
	sdk, err := client.Open(context.Background(), client.Options{Endpoints: c.spec.Endpoints, Credential: c.spec.Credential, Dial: c.dial})
	if err != nil {
		return err
	}
	u.client.Store(sdk)
	ctx, cancel := context.WithCancel(context.Background())
	var following sync.WaitGroup
	if u.follows {
		following.Go(func() { u.follow(ctx, sdk, c.ledger) })
	}
	u.stop = func() error {
		cancel()
		following.Wait()
		return sdk.Close()
	}
	return nil
}

func (c *Clients) dial(ctx context.Context, addr string) (net.Conn, error) {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", addr)
	if err == nil {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.connects = append(c.connects, time.Now())
	}
	return conn, err
}

// follow starts FollowInbox again if it fails, as it does if it cannot begin in time.
func (u *user) follow(ctx context.Context, sdk *client.Client, ledger *chat.Ledger) {
	for pause := time.Duration(0); (wait.Real{}).Sleep(ctx, pause) == nil; pause = time.Second {
		for update := range sdk.FollowInbox(ctx, u.name, &u.state, client.FollowOptions{}) {
			if update.Reset {
				ledger.Expect(u.name, u.name)
			}
			ledger.Deliver(u.name, update)
		}
	}
}

// Restart closes all clients, and then opens new ones at once. They keep only the states of their inboxes.
func (c *Clients) Restart(_ struct{}, _ *struct{}) error {
	return errors.Join(c.each(func(_ context.Context, u *user) error { return u.stop() }),
		c.each(func(_ context.Context, u *user) error { return c.start(u) }))
}

// Capacity returns the messages a second that the clients can send, measured for the duration d.
func (c *Clients) Capacity(d time.Duration, rate *float64) error {
	t := measure.Load{Callers: min(len(c.users), 128), WarmUp: d / 3}.Run(context.Background(), d, c.send)
	if *rate = t.Rate(); t.Completed == 0 {
		return errors.Join(errors.New("nothing is served"), t.Err)
	}
	return nil
}

// Offer sets the messages a second that all clients begin together, whether or not answers come.
func (c *Clients) Offer(rate float64, _ *struct{}) error {
	close(c.stopLoad)
	stop := make(chan struct{})
	c.stopLoad = stop
	c.loads.Go(func() { measure.Load{Rate: rate, Random: true}.During(context.Background(), c.send, func() { <-stop }) })
	return nil
}

// Stop ends the load, and waits for the calls in flight.
func (c *Clients) Stop(_ struct{}, _ *struct{}) error {
	close(c.stopLoad)
	c.loads.Wait()
	return nil
}

func (c *Clients) send(ctx context.Context, call measure.Call) error {
	u := c.users[int(c.turn.Add(1))%len(c.users)]
	return c.ledger.Send(ctx, u.client.Load(), call, u.name, u.name)
}
