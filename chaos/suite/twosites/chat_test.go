package twosites

import (
	"context"
	"crypto/rand"
	"fmt"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/vipkv/vipkv/chaos/measure"
	"github.com/vipkv/vipkv/kv/client"
)

const (
	callers  = 64
	roomsMin = 200 // of all tenants together
)

// chat is the load of the benchmarks: sends of 100 bytes, to each conversation of some tenants in turn.
type chat struct{ tenants []*client.Client }

// newChat creates the tenants PREFIX0, PREFIX1 and so on at the first site. Their clients share connections to all sites.
func newChat(t *testing.T, prefix string, tenants int, all ...*site) chat {
	credentials := make([]string, tenants)
	inParallel(t, tenants, 4, func(i int) (err error) {
		_, credentials[i], err = all[0].admin.CreateTenant(t.Context(), fmt.Sprint(prefix, i))
		return err
	})
	root, c := open(t, credentials[0], all...), chat{}
	for _, credential := range credentials {
		c.tenants = append(c.tenants, root.WithCredential(credential))
	}
	inParallel(t, max(tenants, roomsMin), callers, func(i int) error {
		tenant, room := c.room(i)
		_, err := tenant.SetMembers(t.Context(), room, client.MemberChanges{Set: []client.Member{{User: "ada"}, {User: "bob"}},
			Record: &client.Record{Body: []byte("created")}})
		return err
	})
	return c
}

func inParallel(t *testing.T, n, limit int, f func(i int) error) {
	var g errgroup.Group
	g.SetLimit(limit)
	for i := range n {
		g.Go(func() error { return f(i) })
	}
	must(t, g.Wait())
}

func (c chat) room(i int) (*client.Client, string) {
	i %= max(len(c.tenants), roomsMin)
	return c.tenants[i%len(c.tenants)], fmt.Sprint("room/", i)
}

func (c chat) send(ctx context.Context, i int) error {
	tenant, room := c.room(i)
	_, err := tenant.Send(ctx, room, "ada", client.Record{Body: []byte(strings.Repeat(rand.Text(), 4)[:100])}, client.SendOptions{})
	return err
}

// run sends for some time at a rate, or as fast as possible if that is 0. It returns the number of sends.
func (c chat) run(t *testing.T, d time.Duration, rate float64) float64 {
	sends := measure.Load{Callers: callers, Rate: rate}.Run(t.Context(), d, func(ctx context.Context, call measure.Call) error {
		return c.send(ctx, call.N)
	})
	must(t, sends.Err)
	return float64(sends.Served)
}
