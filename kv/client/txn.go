package client

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"google.golang.org/grpc"

	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

const (
	// txnRunsMax is the maximum number of times that Txn runs its function.
	txnRunsMax = 100
	// The pause after a conflict doubles from txnPauseMin to txnPauseMax. Each pause is shortened by a random amount.
	txnPauseMin = 2 * time.Millisecond
	txnPauseMax = 100 * time.Millisecond
	// batchGetMax is the maximum number of keys in a BatchGet.
	batchGetMax = 1000
)

// Tx is an open transaction. Its reads show the state at one moment, together with its own writes. It sends its
// writes only when it commits. It must not be used by several goroutines at the same time, nor after the function
// passed to Txn has returned. Its methods keep the keys, values and record bodies that they are given, so the caller
// must not modify these until Txn returns.
//
// The embedded Transaction is sent as the commit. The function may set its Progress and RequestID, and add to its
// Conditions, Unchanged and Numbers. Txn describes the effect of a false condition. The function must change Mutations
// only through Put, Delete and Write, and Appends only through Append.
type Tx struct {
	c           *Client
	at          uint64            // timestamp of the reads; 0: nothing was read yet
	read        map[string]uint64 // version of each key that was read; 0: it did not exist
	scanned     []Unchanged       // spans that were read
	Transaction                   // collects the writes for the commit
	writes      map[string]int    // for each written key, its index in Mutations
	// numberChanges holds the Add and SetMax calls on each key since its last Put or Delete, in order. The newest calls
	// may still be in Numbers, so call indexNumbers before using the map.
	numberChanges map[string][]NumberChange
	locks         *locks
	turn          *txnTurn
	prefetched    map[string]Item // the keys of the turn, at tx.at; a missing key has the zero Item
	wholeScans    []Unchanged     // the requested spans of the scans that ended early
	sentSpans     int             // the length of Unchanged in the commit
	start         callStart
	savesPosition bool // of a consumer
}

// Begin returns a timestamp that is later than every write acknowledged before the call. All reads at this timestamp
// see the same snapshot, even if they come from different processes. There is no need to call Begin before Txn.
func (c *Client) Begin(ctx context.Context) (at uint64, err error) {
	err = c.do(ctx, call{name: "begin",
		invoke: func(ctx context.Context, conn connection, opts ...grpc.CallOption) error {
			res, err := vipkvpb.NewKVClient(conn).Begin(ctx, &vipkvpb.BeginRequest{}, opts...)
			at = res.GetAt()
			return err
		}})
	return at, err
}

// Txn runs a transaction. f reads and writes keys with tx. When f returns nil, Txn commits the writes. If another
// client has changed a key that f has read, the commit fails, and Txn calls f again, up to 100 times in all. So the
// result is as if transactions ran one after the other. f may run several times, so it should have no effects except
// through tx. If f returns an error, Txn writes nothing and returns that error, except that it runs f again after a
// *rpcerr.DeadlockError (see Tx.Lock).
//
// After a conflict, the following runs lock the keys that f has both read and written, if there are at most eight
// (see TxnOptions.Lock). Txn may also start locking before any conflict has occurred: if other transactions of this
// client are already waiting to lock one of these keys, Txn skips the commit and runs f again with locks.
//
// After two conflicts, the transaction gets a turn: other writes to the keys and spans that f has read wait until it
// ends. Each read keeps the turn for at least four more seconds, so f must not wait for such a write. If the turns have
// lasted a minute in all, or have expired three times, Txn gives up with an error for which rpcerr.IsTurnsExhausted is true.
//
// If a condition that f has added to tx.Conditions, tx.Unchanged, Tx.Send or Tx.SetMembers is false, Txn also calls f again, because f may have
// derived the condition from its reads. If the next run fails on the same condition and finds the same version, Txn
// returns the *rpcerr.ConditionFailedError.
//
// After an AmbiguousError, the transaction may have been committed. UnresolvedError.Resolve determines the outcome.
func (c *Client) Txn(ctx context.Context, f func(tx *Tx) error) (Written, error) {
	return c.TxnWith(ctx, TxnOptions{}, f)
}

// TxnOptions holds the options for TxnWith.
type TxnOptions struct {
	// Snapshot chooses snapshot isolation: the transaction runs again only if another client has changed a key that it
	// writes. Keys that it only reads may have changed when it commits, so write skew is possible: two transactions may
	// both commit although each has changed a key that the other has read. After a conflict, the written
	// keys are locked as described for Txn, even if they were not read.
	Snapshot bool
	// Lock names up to 100 contended keys. Transactions that name the same key run one after the other, the oldest
	// first, instead of running concurrently and conflicting. The locks are advisory: they block no reads or writes,
	// and expire after a second. They only reduce retries, and never change the result of a transaction. If the locks
	// are not acquired within Options.Timeout, TxnWith fails with *rpcerr.ThrottledError.
	//
	// With more than eight keys, the transaction begins with a turn on them instead (see Txn).
	Lock [][]byte
}

// TxnWith is Txn with options.
func (c *Client) TxnWith(ctx context.Context, o TxnOptions, f func(tx *Tx) error) (Written, error) {
	turn := &txnTurn{locks: locks{c: c}}
	locks := &turn.locks
	if err := locks.add(o.Lock...); err != nil {
		return Written{}, err
	}
	defer turn.release(ctx)
	pause, start := txnPauseMin, c.startCall()
	var previous string // the result of Tx.falseCondition for the previous run
	var lost error      // the conflict of the previous run
	for run := 1; ; run++ {
		tx := &Tx{c: c, locks: locks, turn: turn, start: start, read: map[string]uint64{}, writes: map[string]int{}}
		written, conflict, err := tx.run(ctx, o, f)
		if lost != nil && rpcerr.IsTurnsExhausted(turn.refusal) { // f has not run
			return Written{}, fmt.Errorf("gave up on the transaction after %d runs: %w; it got no turn: %w", run-1, lost, turn.refusal)
		}
		failure := tx.falseCondition(err)
		if !conflict || failure != "" && failure == previous {
			return written, err
		}
		previous, lost = failure, err
		turn.extend(ctx)
		wait := pause - time.Duration(c.opts.World.Draw(int64(pause)))
		if run == txnRunsMax || c.opts.World.Wait.Sleep(ctx, wait) != nil {
			err = fmt.Errorf("gave up on the transaction after %d runs: %w", run, err)
			if turn.refusal != nil {
				err = fmt.Errorf("%w; it got no turn: %v", err, turn.refusal)
			}
			return Written{}, errors.Join(err, ctx.Err())
		}
		pause = min(2*pause, txnPauseMax)
	}
}

// run runs f once and commits. conflict is true if other transactions changed or locked the run's keys. The run then
// had no effect and should be repeated.
func (tx *Tx) run(
	ctx context.Context, o TxnOptions, f func(tx *Tx) error,
) (w Written, conflict bool, err error) {
	l := tx.locks
	defer l.release(ctx)
	if err = tx.lockAhead(ctx); err == nil {
		err = f(tx)
	}
	if err == nil {
		err = tx.foldNumbers(ctx)
	}
	if err != nil {
		_, conflict = errors.AsType[*rpcerr.DeadlockError](err)
		return Written{}, conflict, err
	}
	if len(l.keys) == 0 && !tx.turn.held && tx.c.lockWaits.Any(tx.conflictKeys()) {
		// Other transactions are queued for the locks on these keys. A commit without the locks would probably either
		// fail with a conflict, or cause a conflict for the lock's holder. So retry with locks.
		tx.lockAfterConflict()
		return Written{}, true, rpcerr.Throttled("other transactions wait to lock the same keys", 0)
	}
	w, err = tx.commit(ctx, o.Snapshot)
	_, conflict = errors.AsType[*rpcerr.ConditionFailedError](err)
	if conflict = conflict || rpcerr.IsLocked(err); conflict {
		tx.lockAfterConflict()
		tx.turn.lost(tx)
	}
	// After an AmbiguousError, an earlier attempt of the commit may still take effect. Running f again could then apply
	// its writes twice.
	return w, conflict && !isAmbiguous(err), err
}

// commit sends the writes, with the reads as conditions. If the function has neither written nor added a condition,
// commit sends nothing: the reads were all made at one timestamp, so they need no check.
func (tx *Tx) commit(ctx context.Context, snapshot bool) (Written, error) {
	if len(tx.Mutations)+len(tx.Numbers)+len(tx.Appends)+len(tx.Sends)+len(tx.MemberChanges)+len(tx.Conditions)+len(tx.Unchanged) == 0 {
		return Written{Version: tx.at}, nil
	}
	tx.scanned = mergeSpans(tx.scanned)
	if snapshot && tx.at != 0 {
		if err := tx.replaceReadsByWrites(ctx); err != nil {
			return Written{}, err
		}
	}
	t := tx.Transaction
	t.Unchanged = append(t.Unchanged, widenSpans(tx.scanned, unchangedMax-len(t.Unchanged))...)
	tx.sentSpans = len(t.Unchanged)
	for _, key := range slices.Sorted(maps.Keys(tx.read)) {
		t.Conditions = append(t.Conditions, Condition{Key: []byte(key), Version: tx.read[key]})
	}
	tx.turn.keep(ctx)
	return tx.c.commit(ctx, t, &vipkvpb.CommitRequest{TurnOwner: tx.turn.owner(), SavesPosition: tx.savesPosition}, tx.start)
}

// falseCondition describes the condition on which the commit failed with err, and the version that the commit found.
// The result is empty unless the transaction's function has added that condition.
func (tx *Tx) falseCondition(err error) string {
	failed, ok := errors.AsType[*rpcerr.ConditionFailedError](err)
	if !ok {
		return ""
	}
	// The index counts tx.Conditions, tx.read, tx.Unchanged, tx.scanned and the conditions on members, in this order.
	i := int(failed.Index)
	if i < len(tx.Conditions) {
		return fmt.Sprint(tx.Conditions[i], failed.ActualVersion)
	}
	if i -= len(tx.Conditions) + len(tx.read); 0 <= i && i < len(tx.Unchanged) {
		return fmt.Sprint(tx.Unchanged[i], failed.ActualVersion)
	}
	if onMembers := tx.memberConditions(); tx.sentSpans <= i && i-tx.sentSpans < len(onMembers) {
		c := onMembers[i-tx.sentSpans]
		return fmt.Sprintf("%q %q %d %d", c.Stream, c.User, c.Version, failed.ActualVersion)
	}
	return ""
}

// replaceReadsByWrites prepares a commit under snapshot isolation, which checks only the written keys for conflicts. It
// clears tx.scanned and sets tx.read to the versions that the written keys had at tx.at.
func (tx *Tx) replaceReadsByWrites(ctx context.Context) error {
	versions, unread := map[string]uint64{}, [][]byte(nil)
	// addWritten records the version of a written key if the key was read, and otherwise adds the key to unread.
	addWritten := func(key []byte) {
		version, ok := tx.read[string(key)]
		versions[string(key)] = version
		if !ok {
			unread = append(unread, key)
		}
	}
	for _, m := range tx.Mutations {
		addWritten(m.Key)
	}
	for _, n := range tx.Numbers {
		if tx.hasRead(n.Key) { // a number that was changed but not read needs no conflict check
			addWritten(n.Key)
		}
	}
	if err := tx.fetch(ctx, unread, func(item Item) { versions[string(item.Key)] = item.Version }); err != nil {
		return err
	}
	tx.wholeScans = nil
	tx.read, tx.scanned = versions, nil
	return nil
}

// fetch reads any number of keys at tx.at, and passes those that exist to found. It sets tx.at if that is still 0.
func (tx *Tx) fetch(ctx context.Context, keys [][]byte, found func(Item)) error {
	tx.turn.keep(ctx)
	keys = tx.fetchKnown(keys, found)
	for limit := batchGetMax; len(keys) > 0; {
		items, n, err := tx.fetchPage(ctx, keys[:min(limit, len(keys))])
		if err != nil {
			return err
		}
		for _, item := range items {
			found(item)
		}
		limit, keys = n, keys[n:]
	}
	return nil
}

// fetchPage reads the first n keys, whose values fit into one answer.
func (tx *Tx) fetchPage(ctx context.Context, keys [][]byte) (_ []Item, n int, _ error) {
	for n = len(keys); ; n /= 2 {
		tx.turn.keep(ctx)
		items, at, err := tx.c.BatchGet(ctx, keys[:n], tx.at)
		if err == nil {
			tx.at = at
		}
		if _, large := errors.AsType[*rpcerr.TooLargeError](err); !large || n == 1 {
			return items, n, err
		}
	}
}

// hasRead reports whether the transaction has read a key, either directly or by scanning a span that contains the key.
func (tx *Tx) hasRead(key []byte) bool {
	_, ok := tx.read[string(key)]
	return ok || slices.ContainsFunc(tx.scanned, func(u Unchanged) bool {
		return bytes.Compare(u.Start, key) <= 0 && (len(u.End) == 0 || bytes.Compare(key, u.End) < 0)
	})
}

// Get returns the value of a key, or ErrNotFound.
func (tx *Tx) Get(ctx context.Context, key []byte) (Item, error) {
	tx.indexNumbers()
	item, err := tx.get(ctx, key)
	if err != nil && !errors.Is(err, ErrNotFound) {
		return Item{}, err
	}
	if tx.numberChanges[string(key)] == nil {
		return item, err
	}
	return tx.applyChanges(key, item, err == nil)
}

// BatchGet is Get for any number of keys, with one call for each 1,000 of them. It returns the keys that exist, in the
// order of the request.
func (tx *Tx) BatchGet(ctx context.Context, keys [][]byte) ([]Item, error) {
	tx.indexNumbers()
	unwritten := slices.DeleteFunc(slices.Clone(keys), func(key []byte) bool {
		_, written := tx.writes[string(key)]
		return written
	})
	stored := make(map[string]Item, len(unwritten))
	if err := tx.fetch(ctx, unwritten, func(item Item) { stored[string(item.Key)] = item }); err != nil {
		return nil, err
	}
	var items []Item
	for _, key := range keys {
		item, exists := stored[string(key)]
		if i, written := tx.writes[string(key)]; written {
			item, exists = tx.Mutations[i].item(), !tx.Mutations[i].Delete
		} else {
			tx.read[string(key)] = item.Version
		}
		if tx.numberChanges[string(key)] != nil {
			var err error
			if item, err = tx.applyChanges(key, item, exists); err != nil {
				return nil, err
			}
			exists = true
		}
		if exists {
			items = append(items, item)
		}
	}
	return items, nil
}

// Timestamp returns the timestamp at which this run of the transaction reads. If nothing was read yet, it takes one
// from the cluster. The version of the transaction's writes is higher.
func (tx *Tx) Timestamp(ctx context.Context) (uint64, error) {
	if tx.at == 0 {
		at, err := tx.c.Begin(ctx)
		if err != nil {
			return 0, err
		}
		tx.at = at
	}
	return tx.at, nil
}

// get returns the value of a key without applying tx.numberChanges, or ErrNotFound.
func (tx *Tx) get(ctx context.Context, key []byte) (Item, error) {
	if i, ok := tx.writes[string(key)]; ok {
		if tx.Mutations[i].Delete {
			return Item{}, ErrNotFound
		}
		return tx.Mutations[i].item(), nil
	}
	var found Item
	if err := tx.fetch(ctx, [][]byte{key}, func(item Item) { found = item }); err != nil {
		return Item{}, err
	}
	if tx.read[string(key)] = found.Version; found.Key == nil {
		return Item{}, ErrNotFound
	}
	return found, nil
}

// item returns the Item that the transaction sees when it reads its own write. The item has no version yet.
func (m *Mutation) item() Item { return Item{Key: m.Key, Value: m.Value} }

// Put sets a key to a value.
func (tx *Tx) Put(key, value []byte) { tx.Write(Mutation{Key: key, Value: value}) }

// Delete removes a key. The key need not exist.
func (tx *Tx) Delete(key []byte) { tx.Write(Mutation{Key: key, Delete: true}) }

// Write adds a mutation to the transaction. It replaces all earlier changes of the same key.
func (tx *Tx) Write(m Mutation) {
	tx.indexNumbers()
	delete(tx.numberChanges, string(m.Key))
	if i, ok := tx.writes[string(m.Key)]; ok {
		tx.Mutations[i] = m
		return
	}
	tx.writes[string(m.Key)] = len(tx.Mutations)
	tx.Mutations = append(tx.Mutations, m)
}

// Append adds records to the end of a stream. They get their sequence numbers when the transaction commits:
// Written.Appended has one outcome for each stream, in the order of their first appends. Client.Commit describes the
// handling of records whose ClientID is already in the stream.
func (tx *Tx) Append(stream string, records ...Record) {
	i := slices.IndexFunc(tx.Appends, func(a Append) bool { return a.Stream == stream })
	if i >= 0 {
		tx.Appends[i].Records = append(tx.Appends[i].Records, records...)
	} else if len(records) > 0 {
		tx.Appends = append(tx.Appends, Append{Stream: stream, Records: slices.Clone(records)})
	}
}
