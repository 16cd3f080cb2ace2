package virtual_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/vipkv/vipkv/kv/client"
)

// Whatever the policy, each good change has one effect, and only the bad ones are named or passed over.
func TestConsumerWithAPoisonMessage(t *testing.T) {
	withConsumers(t, func(t *testing.T, c *consumers) {
		errPoison, rooms := errors.New("refused"), client.StreamPrefix("rooms/")
		large := "poison" + strings.Repeat("\xff", 1<<20-6)
		for _, name := range []string{"retry", "stop", "skip", "dead"} {
			c.expect(rooms, cursor(name))
		}
		c.append("rooms/a", "1", "2", "3", "poison", "4", "5", "oversized", large, "6")
		// run returns the effects, the reported failures and the error of a consumer.
		run := func(name string, p client.FailurePolicy, mended bool) (effects string, reports []*client.BatchError, err error) {
			o := cursor(name)
			o.OnFailure, p.Report = &p, func(e *client.BatchError) { reports = append(reports, e) }
			err = c.during(2*consumersHistory, func(ctx context.Context) error {
				return c.acme.Consume(ctx, rooms, o, func(tx *client.Tx, changes []client.Change) error {
					for _, ch := range changes {
						switch body := string(ch.Record.Body); {
						case len(body) == 1:
							tx.Append("effects/"+name, client.Record{Body: ch.Record.Body})
						case mended:
						case body == "oversized":
							tx.Put([]byte("result"), make([]byte, 2<<20))
						default:
							return errPoison
						}
					}
					return nil
				})
			})
			page, readErr := c.acme.Read(t.Context(), "effects/"+name, client.ReadOptions{})
			must(t, readErr)
			for _, r := range page.Records {
				effects += string(r.Body)
			}
			return effects, reports, err
		}
		passedOver := func(reports []*client.BatchError, action client.FailureAction) (seqs []uint64) {
			for _, e := range reports {
				if e.Action == action {
					seqs = append(seqs, e.Changes[0].Record.Seq)
				}
			}
			return seqs
		}

		effects, reports, err := run("retry", client.FailurePolicy{}, false)
		if err != nil || effects != "" || len(reports) < 3 || !strings.Contains(reports[2].Error(), `attempt 3 at [append "rooms/a" record 1,`) {
			t.Errorf("without a limit: effects %q, reports %v, error %v", effects, reports, err)
		}
		if effects, _, err = run("retry", client.FailurePolicy{}, true); err != nil || effects != "123456" {
			t.Errorf("with a mended function: effects %q, error %v", effects, err)
		}

		effects, _, err = run("stop", client.FailurePolicy{Attempts: 2}, false)
		if want := `attempt 2 at [append "rooms/a" record 4] has failed: refused`; fmt.Sprint(err) != want || !errors.Is(err, errPoison) || effects != "123" {
			t.Errorf("with a limit: effects %q, error %v", effects, err)
		}

		effects, reports, err = run("skip", client.FailurePolicy{Attempts: 2, Skip: true}, false)
		if got := passedOver(reports, client.FailureSkip); err != nil || effects != "123456" || !slices.Equal(got, []uint64{4, 7, 8}) {
			t.Errorf("with Skip: effects %q, skipped %v, error %v", effects, got, err)
		}

		effects, reports, err = run("dead", client.FailurePolicy{Attempts: 2, DeadLetter: "dead"}, false)
		if got := passedOver(reports, client.FailureDeadLetter); err != nil || effects != "123456" || len(got) != 3 {
			t.Fatalf("with DeadLetter: effects %q, passed over %v, error %v", effects, got, err)
		}
		page, err := c.acme.Read(t.Context(), "dead", client.ReadOptions{})
		must(t, err)
		last, err := c.acme.Read(t.Context(), "dead", client.ReadOptions{After: 3})
		if must(t, err); last.Head.LastSeq != 4 || string(last.Records[0].Body) != large {
			t.Fatalf("the dead-letter stream has %d records, or lacks the large body", last.Head.LastSeq)
		}
		var first, third client.DeadLetter
		must(t, errors.Join(json.Unmarshal(page.Records[0].Body, &first), json.Unmarshal(page.Records[2].Body, &third)))
		want := client.DeadLetter{Cursor: "dead", Error: "refused", Attempts: 2, Kind: "append", Version: first.Version,
			Stream: "rooms/a", Seq: 4, Data: "poison"}
		if first != want || !third.DataFollows || third.Encoding != "base64" {
			t.Errorf("the dead letters are %+v and %+v", first, third)
		}

		if _, _, err = run("loop", client.FailurePolicy{Attempts: 1, DeadLetter: "rooms/dead"}, false); !strings.Contains(fmt.Sprint(err), "outside") {
			t.Errorf("a dead-letter stream within the target: %v", err)
		}
	})
}

// A full quota is not the fault of a change, so Skip does not pass over it.
func TestConsumerSkipsNothingAtAFullQuota(t *testing.T) {
	withConsumers(t, func(t *testing.T, c *consumers) {
		c.expect(inbox(), cursor("bot"))
		c.put("in/a")
		must(t, errors.Join(c.putRandom("b", 600<<10), c.putRandom("c", 600<<10)))
		c.setStorageQuota(1 << 20)
		time.Sleep(5 * time.Second)
		o := cursor("bot")
		o.OnFailure = &client.FailurePolicy{Attempts: 1, Skip: true}
		err := c.during(time.Minute, func(ctx context.Context) error {
			return c.acme.Consume(ctx, inbox(), o, func(*client.Tx, []client.Change) error { return c.putRandom("effect", 1) })
		})
		if !isFull(err) {
			t.Errorf("the consumer ends with: %v", err)
		}
		c.expect(inbox(), cursor("bot"), "put in/a")
	})
}
