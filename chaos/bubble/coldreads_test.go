package bubble_test

import (
	"crypto/rand"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/vipkv/vipkv/chaos/bubble"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/raftstore/engine"
	"github.com/vipkv/vipkv/raftstore/engine/faultfs"
)

// Pages, inboxes, sends and gets of one client wait for the disk together. Calls on cached data pass them.
func TestColdCallsOverlap(t *testing.T) {
	const callers, readTime = 32, 100 * time.Millisecond
	inBubble(t, func(t *testing.T) {
		var slow atomic.Bool
		var reading atomic.Int32
		ctx, o := t.Context(), options(t)
		o.UntrackedDisks = true
		o.WrapFS = func(_ int, fs engine.FS) engine.FS {
			return faultfs.InjectFS(fs, faultfs.FaultRule{Ops: faultfs.FaultRead, Path: ".sst", Active: func() bool {
				if slow.Load() {
					reading.Add(1)
					time.Sleep(readTime)
					reading.Add(-1)
				}
				return false
			}})
		}
		c, err := bubble.New(ctx, 1, o)
		must(t, err)
		acme, err := c.Tenant(ctx, "acme")
		must(t, err)
		neighbour, err := c.Tenant(ctx, "neighbour")
		must(t, err)
		admin, err := c.Admin(ctx)
		must(t, err)
		for _, name := range []string{"acme", "neighbour"} { // the census would read a shared range into the cache
			tenant, err := admin.GetTenant(ctx, name)
			must(t, err)
			_, err = admin.SplitRange(ctx, keys.TenantPrefix(proto.TenantID(tenant.Id)))
			must(t, err)
		}
		body := make([]byte, 16<<10) // larger than a block
		_, _ = rand.Read(body)       // never fails
		call := func(of *client.Client, kind int, name string) (err error) {
			switch kind % 4 {
			case 0:
				_, err = of.Send(ctx, name, name, client.Record{Body: body}, client.SendOptions{})
			case 1:
				_, err = of.HistoryPage(ctx, name, name, client.HistoryOptions{})
			case 2:
				_, err = of.InboxPage(ctx, name, client.InboxOptions{})
			case 3:
				_, err = of.Get(ctx, []byte(name))
			}
			return err
		}
		create := func(of *client.Client, name string) {
			_, err := of.Append(ctx, name, []client.Record{{Body: body[:1]}}, client.AppendOptions{})
			must(t, err)
			_, err = of.SetMembers(ctx, name, client.MemberChanges{Set: []client.Member{{User: name}}})
			must(t, err)
			must(t, call(of, 0, name))
			_, err = of.Put(ctx, []byte(name), body, client.PutOptions{})
			must(t, err)
		}
		for i := range callers {
			create(acme, fmt.Sprint("cold", i))
		}
		must(t, c.Stop(1))
		must(t, c.Start(1)) // flushes the log to a table
		must(t, c.WaitHealthy(ctx, 1))
		warmCalls := func() {
			for kind := range 4 {
				must(t, call(acme, kind, "warm"))
				must(t, call(neighbour, kind, "warm"))
			}
		}
		create(acme, "warm")
		create(neighbour, "warm")
		warmCalls()
		warmCalls()

		slow.Store(true)
		began := time.Now()
		var wg sync.WaitGroup
		for i := range callers {
			wg.Go(func() {
				if err := call(acme, i, fmt.Sprint("cold", i)); err != nil {
					t.Error(err)
				}
			})
		}
		time.Sleep(readTime / 5)
		inFlight := reading.Load()
		warmCalls()
		warm := time.Since(began)
		wg.Wait()
		t.Logf("%d reads in flight; the warm calls ended after %v, the cold ones after %v", inFlight, warm, time.Since(began))
		if inFlight < callers*3/4 || warm >= readTime { // the inboxes may share a block
			t.Error("calls have waited for each other")
		}
		slow.Store(false)
		must(t, c.Close())
	})
}
