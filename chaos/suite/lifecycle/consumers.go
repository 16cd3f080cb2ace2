package lifecycle

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/branch"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// The keys of a tenant's two consumers. Each has a cursor, and a key that it writes as its effect.
const (
	changesCursor, changesEffect = "consumer/changes", "consumer/changes-batches"
	recordsCursor, recordsEffect = "consumer/records", "consumer/records-last"
	// changesNote has consumer.target and consumer.at, so that they go into copies of the tenant with the cursor.
	changesNote = "consumer/changes-note"
)

// consumer is a program that runs Consume from time to time.
type consumer struct {
	target target
	seen   int    // the number of the tenant's changes that it has got
	at     uint64 // the end of its last run
	unheld bool   // since then its hold was released, or the tenant was at its quota
}

// runFor calls a consumer for some seconds, and returns the error with which it has ended sooner.
func (s *sequence) runFor(d time.Duration, consume func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(s.ctx, d)
	defer cancel()
	if err := consume(ctx); ctx.Err() == nil {
		return err
	}
	return nil
}

// effect reads the key that a consumer writes. It is empty before the first write.
func (s *sequence) effect(t *tenant, key string) string {
	it, err := t.client.Get(s.ctx, []byte(key))
	if !errors.Is(err, client.ErrNotFound) {
		s.must(err)
	}
	return string(it.Value)
}

func (s *sequence) deleteKeys(t *tenant, keys ...string) {
	for _, key := range keys {
		_, err := t.client.Delete(s.ctx, []byte(key), client.DeleteOptions{})
		s.must(err)
	}
}

// consume runs a tenant's consumer of changes. Each change has one effect, however long ago the last run was. In a copy
// of its tenant, or without its hold, it gets Gap. It then starts anew, or resyncs.
func (s *sequence) consume() bool {
	t := s.drawActive()
	c, allowed := s.consumers[t], []refusal{accepted}
	switch note := s.effect(t, changesNote); {
	case note == "":
		return s.startConsumer(t)
	case c == nil:
		c, allowed = &consumer{}, []refusal{gap}
		_, err := fmt.Sscan(note, &c.target, &c.at)
		s.must(err)
	case c.unheld || t.since > c.at:
		allowed = append(allowed, gap)
	}
	s.logf("%v %s from %d", t, c.target, c.at)
	changes, err := s.runConsumer(t, c, false)
	if s.expect(err, allowed...) {
		return s.consumed(t, c, changes, t.delivered(c.seen))
	}
	if s.oneIn(3) || len(changes) > 0 { // a collection has overtaken the run, so the model does not know the cursor
		return s.startConsumer(t)
	}
	s.logf("resync")
	s.outwaitExpiry(t)
	want := t.resync(c.at, s.now())
	changes, err = s.runConsumer(t, c, true)
	s.must(err)
	return s.consumed(t, c, changes, want)
}

// startConsumer starts a consumer from the initial state.
func (s *sequence) startConsumer(t *tenant) bool {
	c := &consumer{target: s.drawTarget()}
	s.logf("%v %s from the initial state", t, c.target)
	s.deleteKeys(t, changesCursor, changesEffect)
	s.outwaitExpiry(t)
	want := t.initialState(s.now())
	changes, err := s.runConsumer(t, c, false)
	s.must(err)
	return s.consumed(t, c, changes, want)
}

// consumed judges a consumer's run, and records that it has reached the present.
func (s *sequence) consumed(t *tenant, c *consumer, got []client.Change, want []change) bool {
	s.judgeChanges(t, c.target, got, want)
	s.consumers[t] = &consumer{target: c.target, seen: len(t.changes), at: s.now()}
	_, err := t.client.Put(s.ctx, []byte(changesNote), fmt.Appendf(nil, "%s %d", c.target, s.consumers[t].at), client.PutOptions{})
	s.must(err)
	listed, err := t.client.Consumers(s.ctx)
	s.must(err)
	s.expectListed(listed, true)
	return len(got) > 0
}

// expectListed checks whether a list has the consumer of changes, with its hold.
func (s *sequence) expectListed(listed []*vipkvpb.Consumer, want bool) {
	if want != slices.ContainsFunc(listed, func(c *vipkvpb.Consumer) bool {
		return string(c.Cursor) == changesCursor && c.State == vipkvpb.ConsumerState_CONSUMER_STATE_ACTIVE
	}) {
		s.failf("the consumers are %v; want an active one at %s: %t", listed, changesCursor, want)
	}
}

// releaseConsumer ends a consumer's hold, as an operator.
func (s *sequence) releaseConsumer() bool {
	t := pick(s, filter(s.inPhase(active), func(t *tenant) bool { return s.consumers[t] != nil })...)
	if t == nil {
		return false
	}
	s.logf("%v", t)
	found, err := s.admin.ReleaseConsumer(s.ctx, t.name, []byte(changesCursor))
	s.must(err)
	listed, err := s.admin.TenantConsumers(s.ctx, t.name)
	s.must(err)
	s.expectListed(listed, false)
	s.consumers[t].unheld = true
	return found
}

// runConsumer returns the changes whose transactions have committed. Each transaction counts itself in a key.
func (s *sequence) runConsumer(t *tenant, c *consumer, resync bool) (changes []client.Change, err error) {
	first, _ := strconv.Atoi(s.effect(t, changesEffect))
	batches := map[int][]client.Change{}
	o := client.ConsumeOptions{Cursor: []byte(changesCursor), InitialState: true, Limit: pick(s, 0, 20), Resync: resync}
	err = s.runFor(spread, func(ctx context.Context) error {
		return t.client.Consume(ctx, c.target.client(), o, func(tx *client.Tx, batch []client.Change) error {
			tx.Add([]byte(changesEffect), 1)
			it, err := tx.Get(ctx, []byte(changesEffect))
			n, _ := strconv.Atoi(string(it.Value))
			batches[n] = batch
			return err
		})
	})
	last, _ := strconv.Atoi(s.effect(t, changesEffect))
	for n := first + 1; n <= last; n++ {
		changes = append(changes, batches[n]...)
	}
	return changes, err
}

// consumeRecords runs a tenant's consumer of one stream. Its effect names the last record that it has got, so the
// effect and the cursor go back in time together in a restore.
func (s *sequence) consumeRecords() bool {
	t, name := s.drawActive(), streamName(0)
	var last record
	var epoch string
	if effect := s.effect(t, recordsEffect); effect != "" {
		_, err := fmt.Sscanf(effect, "%d %d %x", &last.seq, &last.appendedMs, &epoch)
		s.must(err)
	}
	st, exists := t.stream(name)
	s.logf("%v %s after record %d", t, name, last.seq)
	var got []record
	o := client.ConsumeOptions{Cursor: []byte(recordsCursor), InitialState: true, Limit: 50}
	err := s.runFor(spread, func(ctx context.Context) error {
		return t.client.ConsumeRecords(ctx, name, o, func(tx *client.Tx, records []client.Record) error {
			got = filter(got, func(r record) bool { return r.seq < records[0].Seq }) // a transaction may run again
			for _, r := range records {
				got = append(got, recordOf(r))
			}
			tx.Put([]byte(recordsEffect), fmt.Appendf(nil, "%d %d %x", got[len(got)-1].seq, got[len(got)-1].appendedMs, st.epoch))
			return nil
		})
	})
	known := pick(s, filter(st.records, func(r record) bool { return r.id(name) == last.id(name) })...)
	allowed := []refusal{accepted}
	same := branch.SameStream([]byte(epoch), []byte(st.epoch))
	switch overtaken := last.seq+1 < st.floor; {
	case last.seq == 0:
	case same && overtaken:
		allowed = []refusal{belowFloor}
	case same || known.seq >= st.floor:
	case !exists || overtaken:
		allowed = []refusal{gap, belowFloor}
	case known.seq != 0 || last.seq+1 == st.floor && t.since != 0: // a copy that lacks its last record
		allowed = append(allowed, gap)
	default:
		allowed = []refusal{gap}
	}
	if !s.expect(err, allowed...) {
		s.deleteKeys(t, recordsCursor, recordsEffect)
		return false
	}
	equalLists(s, "the records", got, filter(st.readable(), func(r record) bool { return r.seq > last.seq }))
	return len(got) > 0
}
