package txn

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/fault"
	"github.com/vipkv/vipkv/proto/storage"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
)

const (
	// closedTSEntriesMax limits the number of cached closed timestamps. The cache is cleared when it is full.
	closedTSEntriesMax = 1 << 15
	// catchUpMax limits how long reads wait for the local replica to apply the log index of a closed timestamp. The
	// wait counts from closedTS.requestedAt. If an overloaded leader drops its AnnounceCommit, a spare follower may miss
	// this limit, and the read goes to the leader.
	catchUpMax = 200 * time.Millisecond
)

// errBehind is returned when the local replica cannot serve a follower read. The caller then asks the leader.
var errBehind = errors.New("this store's replica is behind the timestamp of the read")

// closedTSCache caches the closed timestamps that this store has received from leaders (I11). The zero value is ready
// to use.
type closedTSCache struct {
	answered, refused atomic.Uint64 // see Executor.FollowerReads

	mu      sync.Mutex // guards the entries and their fields; never held while waiting
	entries map[closedTSKey]*closedTSEntry
}

// closedTSKey identifies the keys that a closed timestamp covers: one tenant's keys, excluding streams, in one epoch of
// a range.
type closedTSKey struct {
	laneID
	epoch uint64
}

// closedTSEntry holds the newest closed timestamp for a closedTSKey, and tracks the pending request for a newer one.
type closedTSEntry struct {
	newest      closedTS
	requestDone chan struct{} // closed when the request in flight ends; nil: there is none
}

// closedTS is a closed timestamp (internalpb.ClosedTimestamp). It describes only committed log entries, so it stays
// valid after a change of leader.
type closedTS struct {
	at    proto.Timestamp // 0: none
	index uint64          // log index that covers every write at or below the timestamp
	// requestedAt is the reading of Config.Clock just before the leader was asked. Every write that had been
	// acknowledged by then is below the closed timestamp.
	requestedAt time.Duration
}

// FollowerReads returns how many follower reads this store's replicas have answered, and how many they have refused. A
// refused read goes to the leader.
func (e *Executor) FollowerReads() (answered, refused uint64) {
	return e.closedTimestamps.answered.Load(), e.closedTimestamps.refused.Load()
}

// readLocal answers a read from this store's replica, whether it leads or not. After any error the caller asks the
// leader. In particular, readLocal fails if it meets an intent: only the leader waits for intents and starts the
// recovery of their transactions.
func (c *command) readLocal(ctx context.Context) (resp *mvcc.Response, err error) {
	defer func() {
		if err == nil {
			fault.Reached("follower-read")
			c.e.closedTimestamps.answered.Add(1)
		} else {
			c.e.closedTimestamps.refused.Add(1)
		}
	}()
	if c.sealer, err = c.e.cfg.SealerFor(ctx, c.Tenant); err != nil {
		return nil, err
	}
	cl, err := c.closedTimestamp(ctx)
	if err != nil {
		return nil, err
	}
	err = c.whenApplied(ctx, cl, func(view storage.View) error {
		res, err := c.evaluate(view, nil, cmp.Or(proto.Timestamp(c.ReadAt), cl.at))
		if err == nil {
			resp = res.Response
		}
		return err
	})
	return resp, err
}

// closedTimestamp returns a closed timestamp that is new enough for the read. If none is known, it asks the leader.
// Concurrent reads share one request to the leader.
func (c *command) closedTimestamp(ctx context.Context) (closedTS, error) {
	cache, began := &c.e.closedTimestamps, c.e.cfg.Clock()
	for {
		cache.mu.Lock()
		entry := cache.entryLocked(closedTSKey{laneID{c.Range, c.Tenant}, c.Epoch})
		known, pending := entry.newest, entry.requestDone
		usable := c.coveredBy(known) && (c.ReadAt != 0 || began-known.requestedAt < c.ageMax())
		if !usable && pending == nil {
			entry.requestDone = make(chan struct{})
		}
		cache.mu.Unlock()
		if usable {
			return known, nil
		}
		if pending == nil {
			return c.askLeader(ctx, entry, known)
		}
		if err := c.e.cfg.Wait.Await(ctx, pending); err != nil {
			return closedTS{}, err
		}
	}
}

// entryLocked returns the entry for key, and creates it if necessary.
func (c *closedTSCache) entryLocked(key closedTSKey) *closedTSEntry {
	if c.entries[key] == nil {
		if c.entries == nil || len(c.entries) >= closedTSEntriesMax {
			c.entries = make(map[closedTSKey]*closedTSEntry)
		}
		c.entries[key] = &closedTSEntry{}
	}
	return c.entries[key]
}

// coveredBy reports whether the closed timestamp cl is at or above both the read timestamp and the caller's minimum
// (FollowerRead.MinAt).
func (c *command) coveredBy(cl closedTS) bool {
	return cl.at != 0 && uint64(cl.at) >= max(c.ReadAt, c.Follower.MinAt)
}

// ageMax returns the maximum age of a closed timestamp that the read can use. The age is capped at half of
// Config.History, which keeps the read well above the safe point. The factor 4/5 allows for a Config.Clock that runs
// slow by 20%.
func (c *command) ageMax() time.Duration {
	return min(time.Duration(c.Follower.MaxStalenessMs)*time.Millisecond, c.e.cfg.History/2) * 4 / 5
}

// askLeader asks the leader to close a fresh timestamp, and stores the result in entry. The caller must have set
// entry.requestDone. The parameter known is the previous closed timestamp. If the replica has not applied the index of
// known within catchUpMax, askLeader fails without asking the leader. So reads on a lagging replica fail fast, instead
// of each waiting for catchUpMax.
func (c *command) askLeader(
	ctx context.Context, entry *closedTSEntry, known closedTS,
) (closedTS, error) {
	newest := known // stored in entry on return, even after an error
	defer func() {
		c.e.closedTimestamps.mu.Lock()
		defer c.e.closedTimestamps.mu.Unlock()
		close(entry.requestDone)
		entry.newest, entry.requestDone = newest, nil
	}()
	// Wait for the index of known. This also sets c.state, whose span is compared with the leader's below.
	if err := c.whenApplied(ctx, known, func(storage.View) error { return nil }); err != nil {
		return closedTS{}, err
	}
	cmd, err := mvcc.Parse(mvcc.Request{
		Tenant: c.Tenant, Message: &internalpb.CloseTimestampRequest{}})
	if err != nil {
		return closedTS{}, err
	}
	cmd.Route = c.Route
	asked := c.e.cfg.Clock()
	resp, err := c.e.cfg.Send(ctx, cmd)
	if err != nil {
		return closedTS{}, err
	}
	got, desc := mvcc.AnswerOf[*internalpb.ClosedTimestamp](resp), c.state.Descriptor
	if !bytes.Equal(got.GetStart(), desc.GetStart()) || !bytes.Equal(got.GetEnd(), desc.GetEnd()) {
		return closedTS{}, errBehind // the range was split, so the index may refer to another range's log
	}
	if id := proto.RangeID(got.GetRangeId()); id != 0 && id != c.Range {
		return closedTS{}, errBehind // the range has merged, and another one has split off with the same span
	}
	newest = closedTS{at: proto.Timestamp(got.GetAt()), index: got.GetIndex(), requestedAt: asked}
	if !c.coveredBy(newest) {
		return closedTS{}, errBehind
	}
	return newest, nil
}

// whenApplied calls f with a view in which the replica has applied the index of a closed timestamp, and sets c.state to
// the range's state in that view. The state always matches the data in the view, because the store updates both
// atomically when it applies an entry or a range snapshot, splits a range, or removes a replica. whenApplied polls, so
// that the apply path does not have to track waiting reads.
func (c *command) whenApplied(ctx context.Context, cl closedTS, f func(storage.View) error) error {
	for pause := time.Millisecond / 2; ; pause += pause / 2 {
		err := c.withView(ctx, cacheUse{}, func(view storage.View) error {
			state, err := c.e.cfg.Engine.StateIn(view, c.Range)
			if err != nil {
				return err
			}
			c.state = LeaderState{Descriptor: state.Desc, Past: state.Past}
			if err := c.checkEpoch(); err != nil {
				return err
			}
			if state.AppliedIndex < cl.index {
				fault.Reached("follower-behind")
				return errBehind
			}
			return f(view)
		})
		if !errors.Is(err, errBehind) || c.e.cfg.Clock()+pause-cl.requestedAt > catchUpMax {
			return err
		}
		if err := c.e.cfg.Wait.Sleep(ctx, pause); err != nil {
			return err
		}
	}
}
