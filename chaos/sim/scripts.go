package sim

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/vipkv/vipkv/chaos/history"
	"github.com/vipkv/vipkv/chaos/workload"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/rpcerr"
)

// script is a client that repeats a fixed sequence of calls, called a round, and checks the results itself. Scripts
// cover the commands that the history checkers do not model: those that remove data, and those that update a value
// without reading it. The keys of a script are separated by workload.SplitKeys, so they can be in different ranges.
type script struct {
	*client.Client
	c    *cluster
	proc *process

	rounds int64 // rounds begun by all fibers of the script
	// For the script "ledger": acked counts the acknowledged entries, possible counts the entries that were sent and not
	// refused, and greatest is the highest entry number that was acknowledged.
	acked, possible, greatest int64

	writes []ackedWrite // recorded by script.overwrite
}

// scriptNames lists the values of UpperOptions.Script that a seed draws from.
func scriptNames() []string { return []string{"ledger", "resend", "sweep", "followers", "barrier"} }

// startScript starts the fibers of the run's script. A round that returns an error is not counted as completed, but
// does not fail the run. Violations are reported through script.expect.
func (c *cluster) startScript() {
	cl := newClient(c, nil, -1)
	c.clients = append(c.clients, cl)
	s := &script{Client: cl.byTenant[""], c: c, proc: cl.proc}
	c.crowd, c.gifts = newCrowd(s), newGifts(s)
	t := &turns{script: s, r: cl.r}
	for _, round := range map[string][]func(context.Context, int64) error{
		"ledger": {s.addEntry, s.addEntry, s.audit}, "resend": {s.resend}, "sweep": {s.sweep},
		"followers": {s.writeAndReadFollower, s.writeAndReadFollower, s.readFollower},
		"barrier":   {s.overwrite, s.holdBarrier},
		crowdScript: {c.crowd.toggle, c.crowd.toggle},
		giftsScript: {c.gifts.give, c.gifts.give, c.gifts.give, c.gifts.ban, c.gifts.move},
		turnsScript: {t.long, t.long, t.short, t.short, t.short, t.short},
	}[c.o.Upper.Script] {
		c.inFlight++
		cl.proc.Go(func() {
			for ctx := context.Background(); !c.stopped; {
				s.rounds++
				if round(ctx, s.rounds) == nil {
					c.count("completed rounds of scripts")
				}
				_ = cl.proc.Sleep(ctx, time.Duration(between(cl.r, 0, 10*c.o.Think)))
			}
			c.inFlight--
		})
	}
}

func (s *script) expect(ok bool, format string, args ...any) {
	if !ok {
		s.c.k.failCheck(Script, format, args...)
	}
}

// resend appends a record, truncates the stream after it, and sends the record again. The stream must recognise the
// second append as a duplicate.
func (s *script) resend(ctx context.Context, n int64) error {
	const stream = "resend"
	records := []client.Record{{ClientID: fmt.Sprint(n), Body: []byte(workload.BodyMark)}}
	first, err := s.Append(ctx, stream, records, client.AppendOptions{})
	if err != nil {
		return err
	}
	if _, err := s.Truncate(ctx, stream, first.LastSeq+1); err != nil {
		return err
	}
	again, err := s.Append(ctx, stream, records, client.AppendOptions{})
	s.expect(err != nil || again.Duplicate && again.FirstSeq == first.FirstSeq,
		"record %d was truncated and resent, but not recognised as a duplicate: %+v",
		first.FirstSeq, again)
	page, readErr := s.Read(ctx, stream, client.ReadOptions{Reverse: true})
	for _, r := range page.Records {
		s.expect(r.Seq > first.LastSeq && r.ClientID != records[0].ClientID,
			"record %d is readable after a truncation up to %d", r.Seq, first.LastSeq)
	}
	return errors.Join(err, readErr)
}

// sweep writes two keys and then a third, and calls DeleteRange at the timestamp of the first write. Only the third key
// must remain. Before the deletion, sweep also sends a transaction that requires one of the keys to be absent. The
// cluster must refuse that transaction. It must not commit it later either, after the deletion has removed the key.
func (s *script) sweep(ctx context.Context, n int64) error {
	// The span contains one of workload.SplitKeys, and no keys of workloads.
	start, end := []byte("e~"), []byte("f!")
	keys := [][]byte{fmt.Appendf(nil, "e~%d", n), fmt.Appendf(nil, "f %d", n),
		fmt.Appendf(nil, "f %d+", n)}
	t := client.Transaction{Mutations: []client.Mutation{{Key: keys[0]}, {Key: keys[1]}}}
	written, err := s.Commit(ctx, t)
	if err != nil {
		return err
	}
	spared, err := s.Put(ctx, keys[2], nil, client.PutOptions{})
	if err != nil {
		return err
	}
	// In even rounds the condition is on keys[0], which t writes and the deletion removes. In odd rounds it is on
	// keys[2], which t only reads and the deletion spares.
	t.Conditions = []client.Condition{{Key: keys[n%2*2]}}
	_, err = s.Commit(ctx, t)
	s.expect(err != nil, "%q exists, but a commit that requires its absence succeeded",
		t.Conditions[0].Key)
	if _, unknown := errors.AsType[*rpcerr.AmbiguousError](err); unknown && n%2 == 0 {
		return err // the outcome is open, so a commit after the deletion would be legal
	}
	_, err = s.DeleteRange(ctx, start, end, client.DeleteRangeOptions{At: written.Version})
	if err != nil {
		return err
	}
	left, _, err := s.BatchGet(ctx, keys, 0)
	s.expect(err != nil || len(left) == 1 && left[0].Version == spared.Version,
		"a DeleteRange must leave only %q, but has left %+v", keys[2], left)
	return err
}

// The keys of the script "ledger".
const (
	ledgerTotal   = "a/ledger/total" // number of entries ever made
	ledgerEntries = "m/ledger/"      // prefix of the entries
	ledgerOpen    = "z/ledger/open"  // number of entries that exist
	ledgerMax     = "z/ledger/max"   // highest entry number ever used
)

// addEntry adds entry number n to the ledger, and updates the ledger's three counters without reading them.
func (s *script) addEntry(ctx context.Context, n int64) error {
	s.possible++
	_, err := s.Commit(ctx, client.Transaction{
		Mutations: []client.Mutation{{Key: fmt.Append(nil, ledgerEntries, n)}},
		Numbers: []client.NumberChange{{Key: []byte(ledgerTotal), N: 1},
			{Key: []byte(ledgerOpen), N: 1}, {Key: []byte(ledgerMax), N: n, SetMax: true}},
	})
	switch outcome, _ := workload.Outcome(err); outcome {
	case history.OK:
		s.acked, s.greatest = s.acked+1, max(s.greatest, n)
	case history.Fail:
		s.possible--
	}
	return err
}

// audit compares the ledger's counters with its entries and with the results of addEntry. Then it deletes all entries
// and sets ledgerOpen to 0, in one transaction. That transaction reads no counter, so it conflicts with a concurrent
// addEntry only through the span that it scanned. If that conflict is missed, ledgerOpen becomes wrong.
func (s *script) audit(ctx context.Context, _ int64) error {
	acked, greatest := s.acked, s.greatest
	start, end := []byte(ledgerEntries), client.PrefixEnd([]byte(ledgerEntries))
	items, at, err := s.BatchGet(ctx,
		[][]byte{[]byte(ledgerTotal), []byte(ledgerOpen), []byte(ledgerMax)}, 0)
	if err != nil {
		return err
	}
	got, open := map[string]int64{}, int64(0)
	for _, item := range items {
		got[string(item.Key)], err = strconv.ParseInt(string(item.Value), 10, 64)
		s.expect(err == nil, "%s: %v", item.Key, err)
	}
	for _, err := range s.Scan(ctx, client.ScanOptions{Start: start, End: end, At: at}) {
		if err != nil {
			return err
		}
		open++
	}
	s.expect(got[ledgerOpen] == open && acked <= got[ledgerTotal] && got[ledgerTotal] <= s.possible &&
		greatest <= got[ledgerMax] && got[ledgerMax] <= s.rounds,
		"the ledger has %v; want open %d, total %d to %d, max %d to %d",
		got, open, acked, s.possible, greatest, s.rounds)
	attempts := 0
	_, err = s.Txn(ctx, func(tx *client.Tx) error {
		if attempts++; attempts > 2 {
			return errors.New("other transactions changed the ledger during each attempt")
		}
		tx.Put([]byte(ledgerOpen), []byte("0"))
		return tx.DeleteRange(ctx, start, end)
	})
	return err
}
