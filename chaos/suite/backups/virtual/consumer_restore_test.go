package virtual_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/vipkv/vipkv/kv/backup/restore"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/rpcerr"
)

// clone copies acme as it is now to a new tenant.
func (c *consumers) clone(name string) {
	c.t.Helper()
	source, err := restore.FromCluster(c.t.Context(), c.admin, "acme", 0)
	must(c.t, err)
	defer source.Close()
	_, err = source.Into(c.t.Context(), c.admin, restore.Target{Name: name})
	must(c.t, err)
}

// replace puts a copy in the place of acme.
func (c *consumers) replace(by string) {
	c.t.Helper()
	_, err := c.admin.ReplaceTenant(c.t.Context(), "acme", by)
	must(c.t, err)
	time.Sleep(2 * time.Second)
}

func (c *consumers) consumeRecords(stream string, o client.ConsumeOptions) (got []string, err error) {
	err = c.during(2*time.Second, func(ctx context.Context) error {
		return c.acme.ConsumeRecords(ctx, stream, o, func(_ *client.Tx, records []client.Record) error {
			for _, r := range records {
				got = append(got, string(r.Body))
			}
			return nil
		})
	})
	return got, err
}

// A restored cursor gets a gap. With Resync, it gets exactly the keys and records that it has not had, even if it has
// stopped within a round, and even if the resync is restored in turn.
func TestConsumerAfterRestore(t *testing.T) {
	withConsumers(t, func(t *testing.T, c *consumers) {
		rooms, errStop := client.StreamPrefix("rooms/"), errors.New("stop")
		// takeOne processes one change, and stops at the next.
		takeOne := func(o client.ConsumeOptions, want string) {
			t.Helper()
			var got []string
			o.Limit = 1
			err := c.acme.Consume(t.Context(), inbox(), o, func(_ *client.Tx, changes []client.Change) error {
				if got = append(got, describeChanges(changes)...); len(got) > 1 {
					return errStop
				}
				return nil
			})
			if err != errStop || got[0] != want {
				t.Fatalf("changes %q and the error %v, want %q first", got, err, want)
			}
		}
		keys, streams := cursor("keys"), cursor("streams")
		c.expect(inbox(), keys)
		c.expect(rooms, streams)
		c.append("rooms/a", "seen", "edited")
		c.put("in/seen")
		c.expect(inbox(), keys, "put in/seen")
		c.expect(rooms, streams, "append rooms/a seen", "append rooms/a edited")
		c.put("in/a", "in/b", "in/c", "in/d")
		takeOne(keys, "put in/a")
		c.append("rooms/a", "new")
		for seq := uint64(2); seq <= 3; seq++ {
			_, err := c.acme.Redact(t.Context(), "rooms/a", seq)
			must(t, err)
		}
		c.clone("copy")
		c.replace("copy")
		time.Sleep(2 * consumersHistory)

		c.expectGap(inbox(), keys, "restored")
		c.expectGap(rooms, streams, "restored")
		c.expectList("keys LOST", "streams LOST")
		resyncs := 0
		keys.Resync, keys.Warn = true, func(error) { resyncs++ }
		streams.Resync, streams.Warn = true, keys.Warn
		c.expect(rooms, streams, "redact rooms/a", "append rooms/a")
		takeOne(keys, "put in/b")

		c.clone("second")
		c.replace("second")
		c.expect(inbox(), keys, "put in/c", "put in/d")
		c.put("in/seen")
		c.expect(inbox(), keys, "put in/seen")
		if resyncs != 3 {
			t.Errorf("%d warnings for 3 resyncs", resyncs)
		}
	})
}

// A consumer of records continues in a restored stream, but does not take a new stream of the same name for one.
func TestConsumerOfRecordsAfterRestore(t *testing.T) {
	withConsumers(t, func(t *testing.T, c *consumers) {
		options := func(stream string) client.ConsumeOptions {
			return client.ConsumeOptions{Cursor: []byte(stream), InitialState: true, Warn: func(error) {}}
		}
		expect := func(stream string, o client.ConsumeOptions, want ...string) {
			t.Helper()
			if got, err := c.consumeRecords(stream, o); err != nil || !slices.Equal(got, want) {
				t.Errorf("%s: records %q and the error %v, want %q", stream, got, err, want)
			}
		}
		for _, stream := range []string{"kept", "again", "cut"} {
			c.append(stream, "seen")
			expect(stream, options(stream), "seen")
		}
		_, err := c.acme.DeleteStream(t.Context(), "again", nil)
		must(t, err)
		time.Sleep(4 * consumersHistory) // the numbers begin at 1 again
		c.append("again", "first", "second")
		c.append("kept", "new")
		c.append("cut", "new")
		_, err = c.acme.Truncate(t.Context(), "cut", 2)
		must(t, err)
		if kept := c.expectList("again ACTIVE", "cut ACTIVE", "kept ACTIVE")[2]; kept.PendingRecords != 1 {
			t.Errorf("a consumer with one record to do: %v", kept)
		}
		c.clone("copy")
		c.replace("copy")
		expect("kept", options("kept"), "new")
		for stream, want := range map[string][]string{"again": {"first", "second"}, "cut": {"new"}} {
			o := options(stream)
			if got, err := c.consumeRecords(stream, o); len(got) > 0 || !isGap(err, "the stream was deleted") {
				t.Errorf("%s: records %q and the error %v, want a gap", stream, got, err)
			}
			o.Resync = true
			expect(stream, o, want...)
		}
	})
}

// Watches and consumers that run during a replacement wait for its end. None carries a change of the replaced data over.
func TestConsumersRunDuringReplace(t *testing.T) {
	withConsumers(t, func(t *testing.T, c *consumers) {
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
		defer cancel()
		replaced, ended := make(chan struct{}), map[string]chan error{}
		start := func(name string, run func(client.ConsumeOptions) error) {
			result := make(chan error, 1)
			ended[name] = result
			go func() { result <- run(cursor(name)) }()
		}
		idle := func(o client.ConsumeOptions) error {
			return c.acme.Consume(ctx, client.KeyPrefix([]byte("quiet/")), o, nil)
		}
		c.append("room", "seen")
		start("idle", idle)
		start("slow", func(o client.ConsumeOptions) error {
			return c.acme.Consume(ctx, inbox(), o, func(tx *client.Tx, _ []client.Change) error {
				<-replaced
				tx.Put([]byte("effect"), nil)
				return nil
			})
		})
		start("records", func(o client.ConsumeOptions) error {
			return c.acme.ConsumeRecords(ctx, "room", o, func(tx *client.Tx, records []client.Record) error {
				<-replaced
				if string(records[0].Body) == "afterwards" {
					return errors.New("continued")
				}
				tx.Put([]byte("effect"), nil)
				return nil
			})
		})
		start("watch", func(client.ConsumeOptions) (err error) {
			for _, err = range c.acme.Watch(ctx, inbox(), client.WatchOptions{}) {
			}
			return err
		})
		time.Sleep(time.Second)
		c.clone("copy")
		start("younger", idle)
		c.put("in/undone")
		c.append("room", "undone")
		time.Sleep(time.Second)
		c.replace("copy")
		close(replaced)
		c.append("room", "afterwards")
		for name, result := range ended {
			if err := <-result; name == "records" && err.Error() != "continued" || name != "records" && !isGap(err, "replaced") {
				t.Errorf("%s ends with: %v", name, err)
			}
		}
		if _, err := c.acme.Get(t.Context(), []byte("effect")); !errors.Is(err, client.ErrNotFound) {
			t.Errorf("a change that the replacement has undone has an effect: %v", err)
		}
	})
}

// A recovery from a lost majority may take a stream's newest records, and leave the cursor. The stream then gives their
// numbers to new records. It keeps its epoch, unless its head is lost too.
func TestRecordConsumerBeyondARecoveredStream(t *testing.T) {
	withConsumers(t, func(t *testing.T, c *consumers) {
		for i, each := range []struct {
			newEpoch bool
			later    []string
		}{{false, nil}, {false, []string{"x"}}, {false, []string{"x", "y", "z"}}, {true, []string{"x"}}, {true, []string{"x", "y", "z"}}} {
			stream := fmt.Sprint("room", i)
			c.append(stream, "a", "b")
			head, err := c.acme.Head(t.Context(), stream)
			must(t, err)
			if each.newEpoch {
				head.Epoch[0]++
			}
			o := client.ConsumeOptions{Cursor: []byte(stream)}
			_, err = c.acme.Put(t.Context(), o.Cursor, fmt.Appendf(nil, "4/%x", head.Epoch), client.PutOptions{})
			must(t, err)
			time.Sleep(time.Second)
			c.append(stream, each.later...)
			if got, err := c.consumeRecords(stream, o); len(got) > 0 || !isGap(err, "the stream") {
				t.Errorf("%+v: got %q and the error %v, want a gap", each, got, err)
				continue
			}
			o.Resync = true
			if got, err := c.consumeRecords(stream, o); err != nil || !slices.Equal(got, each.later) {
				t.Errorf("%+v: the resync got %q and the error %v", each, got, err)
			}
		}
	})
}

// The successor's former credential leads to the replaced data. A token from before the swap gets a gap there too.
func TestWatchOfTheReplacedTenantGetsAGap(t *testing.T) {
	withConsumers(t, func(t *testing.T, c *consumers) {
		other, err := c.Tenant(t.Context(), "other")
		must(t, err)
		before, err := other.Changes(t.Context(), inbox(), client.ChangesOptions{})
		must(t, err)
		c.replace("other")
		_, err = c.admin.ResumeTenant(t.Context(), "other")
		must(t, err)
		time.Sleep(5 * time.Second)
		_, err = other.Changes(t.Context(), inbox(), client.ChangesOptions{WatchOptions: client.WatchOptions{Token: before.Token}})
		if _, gap := errors.AsType[*rpcerr.GapError](err); !gap {
			t.Errorf("got %v, want a gap", err)
		}
	})
}

// The length of the history stays with the name, also if it is the cluster's.
func TestReplaceExchangesTheHistories(t *testing.T) {
	withConsumers(t, func(t *testing.T, c *consumers) {
		c.clone("copy")
		must(t, c.admin.SetTenantHistory(t.Context(), "copy", time.Hour))
		c.replace("copy")
		for name, want := range map[string]time.Duration{"acme": 0, "copy": time.Hour} {
			if got, err := c.admin.TenantHistory(t.Context(), name); err != nil || got != want {
				t.Errorf("the history of %s is %v, %v; want %v", name, got, err, want)
			}
		}
	})
}
