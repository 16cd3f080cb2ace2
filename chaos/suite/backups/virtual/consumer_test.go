package virtual_test

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/vipkv/vipkv/chaos/bubble"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/node"
	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// consumersHistory is the cluster's history in the tests of consumers.
const consumersHistory = 15 * time.Second

// consumers is one node with the tenant acme.
type consumers struct {
	*bubble.Cluster
	t     *testing.T
	admin *client.Admin
	acme  *client.Client
	// history is the setting with which the node starts.
	history time.Duration
}

func withConsumers(t *testing.T, scenario func(*testing.T, *consumers)) {
	inBubble(t, func(t *testing.T) {
		o, c := options(t), &consumers{t: t, history: consumersHistory}
		o.UntrackedDisks, o.Tune = true, func(n *node.Tunables) { n.History = c.history }
		cluster, err := bubble.New(t.Context(), 1, o)
		must(t, err)
		defer func() { must(t, cluster.Close()) }()
		c.Cluster = cluster
		c.admin, err = c.Admin(t.Context())
		must(t, err)
		c.acme, err = c.Tenant(t.Context(), "acme")
		must(t, err)
		scenario(t, c)
	})
}

// put sets each key to its own name.
func (c *consumers) put(keys ...string) {
	c.t.Helper()
	for _, key := range keys {
		_, err := c.acme.Put(c.t.Context(), []byte(key), []byte(key), client.PutOptions{})
		must(c.t, err)
	}
}

func (c *consumers) delete(key string) {
	c.t.Helper()
	_, err := c.acme.Delete(c.t.Context(), []byte(key), client.DeleteOptions{})
	must(c.t, err)
}

func (c *consumers) append(stream string, bodies ...string) {
	c.t.Helper()
	for _, body := range bodies {
		_, err := c.acme.Append(c.t.Context(), stream, []client.Record{{Body: []byte(body)}}, client.AppendOptions{})
		must(c.t, err)
	}
}

func describeChanges(changes []client.Change) (out []string) {
	for _, ch := range changes {
		out = append(out, strings.TrimSpace(fmt.Sprintf("%s %s%s %s", ch.Kind, ch.Key, ch.Stream, ch.Record.Body)))
	}
	return out
}

// during runs a consumer for a while. The error is nil if it has run until then.
func (c *consumers) during(d time.Duration, consume func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(c.t.Context(), d)
	defer cancel()
	if err := consume(ctx); ctx.Err() == nil {
		return err
	}
	return nil
}

// consume runs a consumer for two seconds, and returns its changes.
func (c *consumers) consume(target client.Target, o client.ConsumeOptions) (got []string, err error) {
	if o.Warn == nil {
		o.Warn = func(err error) { c.t.Errorf("a warning: %v", err) }
	}
	err = c.during(2*time.Second, func(ctx context.Context) error {
		return c.acme.Consume(ctx, target, o, func(_ *client.Tx, changes []client.Change) error {
			got = append(got, describeChanges(changes)...)
			return nil
		})
	})
	return got, err
}

func (c *consumers) expect(target client.Target, o client.ConsumeOptions, want ...string) {
	c.t.Helper()
	if got, err := c.consume(target, o); err != nil || !slices.Equal(got, want) {
		c.t.Fatalf("the consumer %s got %q and the error %v, want %q", o.Cursor, got, err, want)
	}
}

func (c *consumers) expectGap(target client.Target, o client.ConsumeOptions, reason string) {
	c.t.Helper()
	if got, err := c.consume(target, o); len(got) > 0 || !isGap(err, reason) {
		c.t.Fatalf("the consumer %s got %q and the error %v, want a gap that mentions %q", o.Cursor, got, err, reason)
	}
}

func isGap(err error, reason string) bool {
	_, gap := errors.AsType[*rpcerr.GapError](err)
	return gap && strings.Contains(err.Error(), reason)
}

// expectList compares the list of consumers with pairs of a cursor and a state, and returns it.
func (c *consumers) expectList(want ...string) []*vipkvpb.Consumer {
	c.t.Helper()
	list, err := c.acme.Consumers(c.t.Context())
	must(c.t, err)
	var got []string
	for _, each := range list {
		got = append(got, fmt.Sprintf("%s %s", each.Cursor, strings.TrimPrefix(each.State.String(), "CONSUMER_STATE_")))
	}
	if !slices.Equal(got, want) {
		c.t.Fatalf("the consumers are %q, want %q", got, want)
	}
	return list
}

// expectNoHistory fails if the tenant can still be read at a timestamp.
func (c *consumers) expectNoHistory(of *client.Client, at uint64) {
	c.t.Helper()
	_, err := of.GetAt(c.t.Context(), []byte("in/a"), at)
	if _, gone := errors.AsType[*rpcerr.BelowSafePointError](err); !gone {
		c.t.Fatalf("a read at %d, which nothing should hold: %v", at, err)
	}
}

func cursor(key string) client.ConsumeOptions { return client.ConsumeOptions{Cursor: []byte(key)} }

func inbox() client.Target { return client.KeyPrefix([]byte("in/")) }

// The hold outlasts the history and an outage, follows the cursor, spares the neighbours, and ends with the cursor.
func TestConsumerKeepsItsPlace(t *testing.T) {
	withConsumers(t, func(t *testing.T, c *consumers) {
		neighbour, err := c.Tenant(t.Context(), "neighbour")
		must(t, err)
		c.expect(inbox(), cursor("bot"))
		start, err := c.acme.Begin(t.Context())
		must(t, err)
		c.put("in/a", "in/a")
		c.delete("in/a")
		_, err = neighbour.Put(t.Context(), []byte("in/a"), nil, client.PutOptions{})
		must(t, err)
		_, err = neighbour.Delete(t.Context(), []byte("in/a"), client.DeleteOptions{})
		must(t, err)
		must(t, c.Stop(1))
		time.Sleep(3 * time.Hour)
		must(t, c.Start(1))
		time.Sleep(2 * consumersHistory)
		if got := c.expectList("bot ACTIVE")[0]; got.HoldMs != (24*time.Hour).Milliseconds() || got.LagMs < (3*time.Hour).Milliseconds() {
			t.Errorf("after the outage: %v", got)
		}
		c.expectNoHistory(neighbour, start)
		c.expect(inbox(), cursor("bot"), "put in/a", "put in/a", "delete in/a")

		later, err := c.acme.Begin(t.Context())
		must(t, err)
		c.put("in/a", "in/a")
		time.Sleep(2 * consumersHistory)
		c.expectNoHistory(c.acme, start)
		_, err = c.acme.GetAt(t.Context(), []byte("in/a"), later)
		if !errors.Is(err, client.ErrNotFound) {
			t.Errorf("a read after the cursor: %v", err)
		}
		c.delete("bot")
		c.expectList()
		time.Sleep(consumersHistory)
		c.expectNoHistory(c.acme, later)
	})
}

// A consumer whose first batch takes longer than the history still gets the state of its start.
func TestConsumerIsHeldDuringItsFirstLoad(t *testing.T) {
	withConsumers(t, func(t *testing.T, c *consumers) {
		c.put("in/a", "in/b")
		var got []string
		o := client.ConsumeOptions{Cursor: []byte("bot"), InitialState: true, Limit: 1}
		must(t, c.during(4*consumersHistory, func(ctx context.Context) error {
			return c.acme.Consume(ctx, inbox(), o, func(_ *client.Tx, changes []client.Change) error {
				if got = append(got, describeChanges(changes)...); len(got) == 1 {
					c.delete("in/b")
					time.Sleep(3 * consumersHistory)
				}
				return nil
			})
		}))
		if want := []string{"put in/a", "put in/b", "delete in/b"}; !slices.Equal(got, want) {
			t.Errorf("changes %q, want %q", got, want)
		}
	})
}

func TestConsumerSavesThePresentAfterAnEmptyFirstLoad(t *testing.T) {
	withConsumers(t, func(t *testing.T, c *consumers) {
		o := client.ConsumeOptions{Cursor: []byte("bot"), InitialState: true}
		c.expect(inbox(), o)
		time.Sleep(time.Minute)
		c.expect(inbox(), o)
		if listed, err := c.acme.Consumers(t.Context()); err != nil || len(listed) != 1 || listed[0].LagMs > 10_000 {
			t.Errorf("the consumers are %v: %v", listed, err)
		}
	})
}

// The hold lasts for the cluster's setting, or for the consumer's own time. After it, a resync loses only what is gone.
func TestConsumerHoldExpires(t *testing.T) {
	withConsumers(t, func(t *testing.T, c *consumers) {
		_, err := c.admin.ChangeSettings(t.Context(), map[string]string{"consumer-hold": "30s"})
		must(t, err)
		time.Sleep(2 * time.Second)
		short, long := cursor("short"), cursor("long")
		long.Hold = time.Minute
		c.put("in/old")
		c.expect(inbox(), short)
		c.expect(inbox(), long)
		c.put("in/a", "in/b", "in/b")
		c.delete("in/a")
		time.Sleep(40 * time.Second)
		c.expectList("long ACTIVE", "short EXPIRED")
		time.Sleep(30 * time.Second)
		c.expectList("long EXPIRED", "short EXPIRED")
		c.expectGap(inbox(), short, "changes are stored only from")
		var warnings []error
		short.Resync, short.Warn = true, func(err error) { warnings = append(warnings, err) }
		c.expect(inbox(), short, "put in/b")
		if len(warnings) != 1 || !isGap(warnings[0], "changes are stored only from") {
			t.Errorf("the warnings of a resync: %v", warnings)
		}
		c.expectList("long EXPIRED", "short ACTIVE")
		found, err := c.admin.ReleaseConsumer(t.Context(), "acme", long.Cursor)
		if must(t, err); !found {
			t.Error("the operator's release did not find the consumer")
		}
		c.expectList("short ACTIVE")
	})
}

// A role that may run a consumer may hold its history, and sees only its own consumers.
func TestConsumerNeedsNoNewRight(t *testing.T) {
	withConsumers(t, func(t *testing.T, c *consumers) {
		c.expect(inbox(), cursor("other"))
		role := &vipkvpb.Role{Name: "bot", Allow: []*vipkvpb.Grant{
			{Action: vipkvpb.Action_ACTION_READ, Prefix: []byte("in/")}, {Action: vipkvpb.Action_ACTION_WATCH, Prefix: []byte("in/")},
			{Action: vipkvpb.Action_ACTION_READ, Prefix: []byte("bot")}, {Action: vipkvpb.Action_ACTION_WRITE, Prefix: []byte("bot")}}}
		must(t, c.admin.SetRole(t.Context(), "acme", role))
		made, err := c.admin.CreateLimitedCredential(t.Context(), client.Owner{Tenant: "acme"}, "", client.CredentialLimits{Role: "bot"})
		must(t, err)
		narrow := *c
		narrow.acme = c.acme.WithCredential(made.Credential)
		narrow.expect(inbox(), cursor("bot"))
		narrow.expectList("bot ACTIVE")
		c.delete("other")
		c.put("in/a", "in/a")
		time.Sleep(3 * consumersHistory)
		narrow.expect(inbox(), cursor("bot"), "put in/a", "put in/a")
	})
}

func (c *consumers) setStorageQuota(bytes uint64) {
	c.t.Helper()
	_, err := c.admin.SetQuota(c.t.Context(), "acme", client.QuotaChange{StorageBytes: &bytes})
	must(c.t, err)
}

func (c *consumers) putRandom(key string, n int) error {
	value := make([]byte, n)
	_, _ = rand.Read(value)
	_, err := c.acme.Put(c.t.Context(), []byte(key), value, client.PutOptions{})
	return err
}

func isFull(err error) bool {
	_, full := errors.AsType[*rpcerr.QuotaFullError](err)
	return full
}

// Overwrites that only a stopped consumer keeps never get a write refused. The consumer gets a gap instead.
func TestConsumerYieldsToTheQuota(t *testing.T) {
	withConsumers(t, func(t *testing.T, c *consumers) {
		c.setStorageQuota(1 << 20)
		c.expect(inbox(), cursor("bot"))
		for range 150 { // the history has a third of the quota
			must(t, c.putRandom("in/a", 20<<10))
			time.Sleep(time.Second)
		}
		c.expectList("bot YIELDED")
		c.expectGap(inbox(), cursor("bot"), "storage quota")
	})
}

// New consumers of both kinds work off a full tenant. No other key can be written as a cursor.
func TestConsumerSavesItsCursorAtAFullQuota(t *testing.T) {
	withConsumers(t, func(t *testing.T, c *consumers) {
		for i := range 12 {
			must(t, c.putRandom(fmt.Sprint("in/", i), 100<<10))
		}
		c.append("queue", "a", "b")
		c.setStorageQuota(1 << 20)
		time.Sleep(5 * time.Second)
		disguised := client.Transaction{Mutations: []client.Mutation{{Key: []byte("data"), Value: []byte("x")}}, Cursor: []byte("data")}
		if _, err := c.acme.Commit(t.Context(), disguised); !isFull(err) {
			t.Fatalf("a key that is not registered, as a cursor: %v", err)
		}
		o := client.ConsumeOptions{Cursor: []byte("records"), InitialState: true, Limit: 1}
		must(t, c.during(2*time.Second, func(ctx context.Context) error {
			return c.acme.ConsumeRecords(ctx, "queue", o, func(*client.Tx, []client.Record) error { return nil })
		}))
		o.Cursor = []byte("bot")
		err := c.acme.Consume(t.Context(), inbox(), o, func(tx *client.Tx, _ []client.Change) error {
			tx.Put([]byte("effect"), nil)
			return nil
		})
		if !isFull(err) {
			t.Errorf("a consumer that adds data: %v", err)
		}
		must(t, c.during(2*time.Second, func(ctx context.Context) error {
			return c.acme.Consume(ctx, inbox(), o, func(tx *client.Tx, changes []client.Change) error {
				if changes[0].Kind == client.ChangePut {
					tx.Delete(changes[0].Key)
				}
				return nil
			})
		}))
		if records := c.expectList("bot ACTIVE", "records ACTIVE")[1]; records.PendingRecords != 0 {
			t.Errorf("the consumer of records is behind: %v", records)
		}
		time.Sleep(2 * consumersHistory)
		c.put("writable")
	})
}

// Long names count against the room for a tenant's consumers, whose list is one record in the system range.
func TestConsumersWithLongNamesAreBounded(t *testing.T) {
	withConsumers(t, func(t *testing.T, c *consumers) {
		var warning error
		registered := -1
		for ; warning == nil && registered < 100; registered++ {
			o := cursor(fmt.Sprintf("%01000d", registered))
			o.Warn = func(err error) { warning = err }
			c.expect(inbox(), o)
		}
		if registered != 32 || !errors.Is(warning, client.ErrNotRegistered) {
			t.Errorf("%d consumers are registered, and then: %v", registered, warning)
		}
	})
}

// Many consumers that start at once are all registered, up to the limit. The others work, and say what they lack.
func TestConsumersAreBounded(t *testing.T) {
	withConsumers(t, func(t *testing.T, c *consumers) {
		const limit, extra = 256, 3
		warnings := make(chan error, 2*(limit+extra))
		var running sync.WaitGroup
		for i := range limit + extra {
			running.Go(func() {
				o := cursor(fmt.Sprint("bot", i))
				o.Warn = func(err error) { warnings <- err }
				if _, err := c.consume(inbox(), o); err != nil {
					t.Error(err)
				}
			})
		}
		running.Wait()
		list, err := c.admin.TenantConsumers(t.Context(), "acme")
		must(t, err)
		if len(list) != limit || len(warnings) != extra {
			t.Fatalf("%d consumers are listed, and %d have warned", len(list), len(warnings))
		}
		if err := <-warnings; !errors.Is(err, client.ErrNotRegistered) {
			t.Errorf("the warning: %v", err)
		}
		err = c.acme.Consume(t.Context(), inbox(), client.ConsumeOptions{Cursor: []byte("strict"), Hold: time.Hour}, nil)
		if !errors.Is(err, client.ErrNotRegistered) {
			t.Errorf("a consumer that asks for a hold, and cannot be warned: %v", err)
		}
	})
}
