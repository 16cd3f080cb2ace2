package bubble_test

import (
	"context"
	"fmt"
	"iter"
	"strings"
	"testing"
	"time"

	"github.com/vipkv/vipkv/chaos/bubble"
	"github.com/vipkv/vipkv/kv/client"
)

// pushedRoom is a tenant's stream with a watch through one node.
type pushedRoom struct {
	t      *testing.T
	writer *client.Client
	next   func() (client.Batch, error, bool)
	stop   func()
}

func watchRoom(t *testing.T, c *bubble.Cluster, credential string, node int) *pushedRoom {
	t.Helper()
	writer, err := c.Open(credential)
	must(t, err)
	o := c.ClientOptions()
	o.Endpoints, o.Credential = o.Endpoints[node-1:node], credential
	reader, err := client.Open(t.Context(), o)
	must(t, err)
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	next, stop := iter.Pull2(reader.Watch(ctx, client.StreamPrefix("rooms/"), client.WatchOptions{}))
	_, err, _ = next()
	must(t, err)
	return &pushedRoom{t, writer, next, func() { cancel(); stop(); _ = reader.Close() }}
}

// deliver appends a record, requires it to be the watch's next change, and returns how long after the answer it came.
func (r *pushedRoom) deliver(body string) time.Duration {
	r.t.Helper()
	_, err := r.writer.Append(r.t.Context(), "rooms/1", []client.Record{{Body: []byte(body)}}, client.AppendOptions{})
	must(r.t, err)
	for answered := time.Now(); ; {
		b, err, _ := r.next()
		must(r.t, err)
		if len(b.Changes) == 0 {
			continue
		}
		if len(b.Changes) > 1 || string(b.Changes[0].Record.Body) != body || b.Resolved < b.Changes[0].Version {
			r.t.Fatalf("got %+v, want only %q, and a token after it", b, body)
		}
		return time.Since(answered)
	}
}

func sumMetric(t *testing.T, c *bubble.Cluster, name string) (sum int) {
	t.Helper()
	for n := 1; n <= c.Len(); n++ {
		value, err := c.Metric(t.Context(), n, name)
		must(t, err)
		sum += int(value)
	}
	return sum
}

// Neither messages nor idle time cost a round, on the leader's node or on another.
func TestPushesNeedNoRounds(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		const tenants, messages = 6, 20
		c, err := bubble.New(t.Context(), 3, options(t))
		must(t, err)
		var rooms []*pushedRoom
		for i := range tenants {
			credential, err := c.NewTenant(t.Context(), fmt.Sprint("tenant", i))
			must(t, err)
			rooms = append(rooms, watchRoom(t, c, credential, 1+i%3))
		}
		time.Sleep(10 * time.Second) // the leaders are spread
		pages := sumMetric(t, c, "vipkv_watch_pages_total")
		for i := range messages {
			for _, r := range rooms {
				r.deliver(fmt.Sprint(i))
			}
			if i == messages/2 {
				time.Sleep(10 * time.Second)
			}
		}
		pages = sumMetric(t, c, "vipkv_watch_pages_total") - pages
		if pushed := sumMetric(t, c, "vipkv_watch_pushed_changes_total"); pages != 0 || pushed != tenants*messages {
			t.Errorf("%d messages took %d pages of rounds and %d pushed changes", tenants*messages, pages, pushed)
		}
		for _, r := range rooms {
			r.stop()
		}
		must(t, c.Close())
	})
}

// A watch follows its range to a new leader as soon as writes do, and is then pushed to again.
func TestPushesFollowTheLeader(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c, err := bubble.New(t.Context(), 3, options(t))
		must(t, err)
		credential, err := c.NewTenant(t.Context(), "acme")
		must(t, err)
		for i, fault := range []nodeFault{losePower, func(c *bubble.Cluster, n int) { must(t, c.Stop(n)) }} {
			time.Sleep(10 * time.Second)
			leader, err := c.LastRangeLeader(t.Context())
			must(t, err)
			node := leader%3 + 1
			r := watchRoom(t, c, credential, node)
			r.deliver("before")
			fault(c, leader)
			if late := r.deliver("after"); late > 500*time.Millisecond {
				t.Errorf("fault %d: the message came %v after its answer", i, late)
			}
			time.Sleep(time.Second)
			before, err := c.Metric(t.Context(), node, "vipkv_watch_pushed_changes_total")
			must(t, err)
			r.deliver("pushed")
			if after, err := c.Metric(t.Context(), node, "vipkv_watch_pushed_changes_total"); err != nil || after != before+1 {
				t.Errorf("fault %d: %v changes were pushed, %v", i, after-before, err)
			}
			r.stop()
			must(t, c.Start(leader))
			must(t, c.WaitHealthy(t.Context(), 3))
		}
		must(t, c.Close())
	})
}

// end returns the error that ends the watch, which must come within 10 seconds and before any change.
func (r *pushedRoom) end() error {
	r.t.Helper()
	defer r.stop()
	for began := time.Now(); ; {
		b, err, _ := r.next()
		if len(b.Changes) > 0 || time.Since(began) > 10*time.Second {
			r.t.Fatalf("after %v, the watch yields %+v, %v", time.Since(began), b, err)
		}
		if err != nil {
			return err
		}
	}
}

// No round tells a subscribed watch what has happened to its tenant. It must notice nevertheless.
func TestPushesEndWithTheTenant(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		ctx := t.Context()
		c, err := bubble.New(ctx, 3, options(t))
		must(t, err)
		admin, err := c.Admin(ctx)
		must(t, err)
		credential, err := c.NewTenant(ctx, "acme")
		must(t, err)
		r := watchRoom(t, c, credential, 2)
		r.deliver("first")
		_, err = admin.RotateTenantKeys(ctx, "acme", "")
		must(t, err)
		for i := range 10 { // resealed records are no changes
			r.deliver(fmt.Sprint("during the rotation ", i))
			time.Sleep(5 * time.Second)
		}
		tenant, err := admin.SuspendTenant(ctx, "acme")
		must(t, err)
		if err := r.end(); !strings.Contains(err.Error(), "suspended") {
			t.Errorf("after the suspension: %v", err)
		}
		_, err = admin.ResumeTenant(ctx, "acme")
		must(t, err)
		time.Sleep(10 * time.Second)
		r = watchRoom(t, c, credential, 3)
		r.deliver("resumed")
		_, err = admin.ShredTenant(ctx, "acme", tenant.Id)
		must(t, err)
		t.Logf("after the shred: %v", r.end())
		must(t, c.Close())
	})
}
