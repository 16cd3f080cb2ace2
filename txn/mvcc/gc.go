package mvcc

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"math"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/safepoint"
	"github.com/vipkv/vipkv/proto/storage"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// The limits of one step of a Walk: keys and versions visited, bytes read, bytes written. A step may exceed each limit
// by one version or a few deletes.
const (
	stepVersions   = 10_000
	stepReadBytes  = 4 << 20
	stepWriteBytes = 512 << 10
	// progressVersionsMin applies to walks that find no garbage. Such a walk records its progress in the range's state
	// only if it has passed at least this many versions of a part that are new since the last record. With fewer,
	// scanning them again is cheaper than a log entry.
	progressVersionsMin = 8
)

// checkReadTS refuses a read below the safe point, where versions may have been removed, or below the caller's minimum.
func (e *Env) checkReadTS(c *Command) error {
	at := cmp.Or(proto.Timestamp(c.ReadAt), e.Now)
	if c.Follower != nil && uint64(at) < c.Follower.MinAt {
		return rpcerr.Invalid("follower.min_at", "lies in the future, or above the read's timestamp")
	}
	if at >= e.SafePoint {
		return nil
	}
	return belowSafePoint(at, e.SafePoint)
}

func belowSafePoint(at, safe proto.Timestamp) error {
	return &rpcerr.BelowSafePointError{BelowSafePoint: &vipkvpb.BelowSafePoint{
		At: uint64(at), SafePoint: uint64(safe),
	}}
}

// Walk scans a range once and removes the versions of plain keys that are invisible to all reads at or above a safe
// point (I8). Each Step returns one command. A walk normally visits only the keys that were written after the previous
// walk. It visits all keys if it is the range's first walk, or if enough values have expired (see expiring).
//
// If the range's tenants have different safe points, the walk handles one part after the other (see package safepoint).
//
// A Walk takes no latches, because no other command's outcome depends on the versions that it removes. But two commands
// could remove the same version, and both subtract its size from the range's size. To prevent that, commands that
// remove versions are numbered (Past.removals). Two such commands that are evaluated on the same state get the same
// number, and the second is refused when it is applied.
type Walk struct {
	wanted    safepoint.Points // the new safe points
	version   uint64           // see ForVersion; 0: the version at the first step
	stepLimit int              // limit of keys and versions in one step
	pairedWalk
	previous, walked Walked // see After

	parts      []safepoint.Part // with their new safe points; nil before the first step
	part       int              // index of the current part; -1 before the first
	inPart     bool             // the current part has keys left
	removed    int64            // bytes removed, in all steps
	mustRecord bool             // the final step must update RangeState.Past even without garbage
	unsettled  []*LockedError   // see UnsettledTxns
	streams    []*TruncatePlan  // see Truncations

	// The remaining fields describe the current part.
	safe     proto.Timestamp // its new safe point
	since    proto.Timestamp // the previous walk left no garbage up to this timestamp
	next     []byte          // replicated key where the next step begins
	expiring expiring        // see Past.expiring
	expired  bool            // so much has expired that all keys are visited
	// versionsSeen counts the visited versions that a walk from cleanUpTo on would not visit.
	versionsSeen int
	// cleanUpTo is the timestamp up to which the walk leaves no garbage: the safe point, or less if the walk has met an
	// unfinished transaction, which may still write versions below the safe point.
	cleanUpTo proto.Timestamp
}

// NewWalk returns a walk that removes garbage below a safe point from one range.
func NewWalk(safe proto.Timestamp) *Walk {
	return &Walk{wanted: safepoint.Uniform(safe), stepLimit: stepVersions, part: -1}
}

// Holding lowers the walk's safe point for the tenants that have a lower one in held. If they then differ within the
// range, the gate version.Lifecycle must be open.
func (w *Walk) Holding(held safepoint.Points) *Walk {
	w.wanted = safepoint.Zip(w.wanted, held, func(a, b proto.Timestamp) proto.Timestamp { return min(a, b) })
	return w
}

// ForVersion says that the safe point was chosen for the keys that the range had at this version of its epoch. Step
// fails with *rpcerr.StaleEpochError after a later merge, because the new keys may need a lower safe point.
func (w *Walk) ForVersion(version uint64) *Walk {
	w.version = version
	return w
}

// Removed returns the total length of the engine keys and values that the steps have removed so far.
func (w *Walk) Removed() int64 { return w.removed }

// UnsettledTxns returns the unfinished transactions that the most recent step found at or below the safe point. Their
// coordinators have presumably failed. The caller must start their recovery, or their intents and marks could remain
// forever.
func (w *Walk) UnsettledTxns() []*LockedError { return w.unsettled }

// Step scans the next part of the range. state must be the range's state in r. Unless cmd is nil, the caller must
// propose it before the next step. If cmd does not take effect, the caller must give up the walk.
func (w *Walk) Step(
	r storage.Reader, state *internalpb.RangeState,
) (cmd *internalpb.CollectCommand, done bool, err error) {
	w.unsettled, w.streams = nil, nil
	if w.version = cmp.Or(w.version, state.Desc.GetEpoch().GetVersion()); state.MergedVersion > w.version {
		return nil, false, &rpcerr.StaleEpochError{StaleEpoch: &vipkvpb.StaleEpoch{}}
	}
	if w.overtaken(state) {
		return nil, false, errStale()
	}
	if w.parts == nil {
		w.recall(state)
		recorded := safepoint.Parts(state.Past, state.Desc)
		w.parts = safepoint.Advance(recorded, w.wanted)
		w.mustRecord = len(w.parts) < len(state.Past.GetTenants())
	}
	if !w.inPart && w.nextPart() >= 0 {
		w.enter(w.nextPart(), state)
	}
	s := &sweep{Walk: w, start: state.Desc.Start}
	if w.inPart {
		if err := s.scan(r, state.Desc); err != nil {
			return nil, false, fmt.Errorf("look for garbage: %w", err)
		}
	}
	w.removed -= s.delta
	done = !w.inPart && w.nextPart() < 0
	return s.command(state, done), done, nil
}

// nextPart returns the index of the next part whose safe point has advanced, or -1.
func (w *Walk) nextPart() int {
	for i := w.part + 1; i < len(w.parts); i++ {
		if w.parts[i].Advanced {
			return i
		}
	}
	return -1
}

// enter begins a part, and decides whether to scan all its keys.
func (w *Walk) enter(part int, state *internalpb.RangeState) {
	p := w.parts[part]
	w.part, w.inPart, w.safe, w.since, w.cleanUpTo, w.expiring = part, true, p.SafePoint, p.Collected, p.SafePoint, nil
	w.next, _, _ = p.Span(state.Desc)
	for _, e := range p.Expiring {
		w.expiring = append(w.expiring, &internalpb.Expiring{UntilMs: e.UntilMs, Bytes: e.Bytes})
	}
	w.versionsSeen, w.expired = 0, w.expiring.needsFullScan(w.safe.Physical(), uint64(max(0, state.Bytes)))
	if w.expired {
		w.since, w.expiring, w.mustRecord = 0, nil, true
	}
}

// scan continues in the current part. At its end, scan notes the progress in the part, and leaves it.
func (s *sweep) scan(r storage.Reader, d *internalpb.Descriptor) (err error) {
	start, end, ok := s.parts[s.part].Span(d)
	if !ok { // a split has taken the part away
		s.inPart = false
		return nil
	}
	if s.seenBefore(start, end) {
		s.leave()
		return nil
	}
	lower, upper := keys.DataSpan(start, end)
	if s.all, err = r.NewIter(storage.IterOptions{Lower: lower, Upper: upper}); err != nil {
		return err
	}
	done := false
	s.fresh, err = r.NewIter(storage.IterOptions{
		Lower: lower, Upper: upper, MinTS: uint64(s.since) + 1, MaxTS: uint64(s.safe),
	})
	if err == nil {
		done, err = s.run()
		err = errors.Join(err, s.fresh.Close())
	}
	if done && len(s.streams) == 0 { // the caller must run the Truncations before the part's final step
		s.leave()
	}
	return errors.Join(err, s.all.Close())
}

// command returns the step's deletions and the new Past as a command, or nil if there is nothing to record.
func (s *sweep) command(state *internalpb.RangeState, done bool) *internalpb.CollectCommand {
	recordProgress := done && s.mustRecord
	if s.batch.SizeBytes() == 0 && !recordProgress && !s.removesStream {
		return nil
	}
	s.mustRecord = true
	s.walked.applied++
	after := safepoint.Join(s.parts, state.Desc, state.Past.GetRemovals()+1)
	return &internalpb.CollectCommand{Batch: s.batch.Bytes(), DeltaBytes: s.delta, Past: after}
}

// sweep is one step of a walk.
type sweep struct {
	*Walk
	start []byte       // the range's start key
	all   storage.Iter // every version
	fresh storage.Iter // may skip storage blocks that have no version in (since, safe]

	batch storage.Batch
	delta int64
	// removesStream is true if a truncation is to remove a deleted stream, for which the range must have the safe point.
	removesStream bool
	// The work of this step: keys visited, versions visited, and the bytes of these versions.
	keyCount, versionCount, readBytes int
}

// limitReached reports whether the step has reached one of its limits.
func (s *sweep) limitReached() bool {
	return s.keyCount+s.versionCount >= s.stepLimit || s.readBytes >= stepReadBytes ||
		s.batch.SizeBytes() >= stepWriteBytes
}

// run visits key after key until the step reaches a limit. done is true at the end of the range.
func (s *sweep) run() (done bool, err error) {
	for {
		key, err := s.candidate()
		if err != nil || key == nil {
			return err == nil, err
		}
		first := s.versionCount == 0 // this key has the step's whole budget
		s.keyCount++
		history, complete, err := s.gather(key)
		if err != nil {
			return false, err
		}
		if !complete {
			if first {
				s.removeOldest(&history)
			}
			s.next = key // the next step visits this key again
			return false, nil
		}
		prefix, row, _ := splitStreamKey(key)
		history.dead = history.dead || isRow(row, rowEvents)
		s.remove(&history)
		if isRow(row, rowHead) {
			if err := s.stream(streamKeys{prefix}); err != nil {
				return false, err
			}
		}
		s.next = append(key, 0)
		if s.limitReached() {
			return false, nil
		}
	}
}

// candidate returns the next key to examine, starting at s.next, or nil if there is none. Candidates are the plain keys,
// index keys and stream heads that may have been written since the previous walk, and those of streamCandidate. A head
// never has old versions, but it may have an intent and marks.
func (s *sweep) candidate() ([]byte, error) {
	if prefix, row, _ := splitStreamKey(s.next); len(row) == 3 && isRow(row[:2], rowEvents) {
		return streamKeys{prefix}.row(rowHead), nil // it may be newer than the safe point, unlike an event
	}
	for s.fresh.SeekGE(keys.Data(s.next)) {
		k, _ := s.fresh.Item()
		key, _, err := keys.ParseData(k)
		if err != nil {
			return nil, err
		}
		if s.skipStandby(key) {
			continue
		}
		if _, space, _, _ := keys.ParseReplicated(key); space == keys.SpacePlain || space == keys.SpaceInternal {
			return bytes.Clone(key), nil
		}
		if prefix, _, ok := splitStreamKey(key); ok {
			if head := (streamKeys{prefix}).row(rowHead); bytes.Compare(key, head) <= 0 {
				return s.streamCandidate(streamKeys{bytes.Clone(prefix)}), nil
			}
			s.next = streamEnd(prefix)
			continue
		}
		var more bool
		if s.next, more = nextPlainSpace(key); !more {
			break
		}
	}
	return nil, nil
}

// nextPlainSpace returns the start of the next span of index keys or plain keys after key: the span belongs either to
// key's tenant or to the next tenant. key must lie in neither. more is false if there is no such span.
func nextPlainSpace(key []byte) (start []byte, more bool) {
	tenant := keys.TenantOf(key)
	if len(key) <= keys.TenantLength || key[keys.TenantLength] < byte(keys.SpaceInternal) {
		return keys.Index(tenant, nil), true
	}
	if key[keys.TenantLength] < byte(keys.SpacePlain) {
		return keys.Plain(tenant, nil), true
	}
	return keys.Index(tenant+1, nil), tenant != math.MaxUint32
}

// versionRef is a version that may be removed.
type versionRef struct {
	key  []byte // engine key
	size int64  // of key and value
}

// keyHistory holds the versions of one key at or below the safe point.
type keyHistory struct {
	key     []byte       // replicated key
	noNewer bool         // no version lies above the safe point
	marks   []versionRef // marks of transactions that have ended
	visible versionRef   // the version that a read at the safe point finds, if any
	dead    bool         // visible is a tombstone or has expired: for reads, the key does not exist
	expiry  int64        // expiry of visible, in Unix milliseconds; 0: never
	older   []versionRef // the versions before visible, newest first
}

// gather collects the versions of a key. complete is false if the step reached a limit before the last version.
func (s *sweep) gather(key []byte) (history keyHistory, complete bool, err error) {
	history = keyHistory{key: key, noNewer: true}
	prefix := keys.Data(key)
	for ok := s.all.SeekGE(prefix); ok; {
		k, v := s.all.Item()
		n := keys.Split(k)
		if !bytes.Equal(k[:n], prefix) {
			break
		}
		if n == len(k) { // no timestamp: an intent
			if err := s.intent(key, v); err != nil {
				return history, false, err
			}
			ok = s.all.Next()
			continue
		}
		f, err := parseItem(k, v)
		if err != nil {
			return history, false, err
		}
		if f.kind == kindMark {
			if s.limitReached() && len(history.marks) > 0 {
				return history, false, nil
			}
			ok = s.mark(&history, k, &f)
			continue
		}
		if f.ts > s.safe {
			history.noNewer = false
			ok = s.all.SeekGE(keys.Version(key, s.safe))
			continue
		}
		if history.visible.key == nil && f.ts <= s.since {
			break // unchanged since the previous walk
		}
		if history.visible.key != nil && s.limitReached() {
			return history, false, nil
		}
		s.versionCount++
		s.versionsSeen++
		s.readBytes += len(k) + len(v)
		history.add(versionRef{bytes.Clone(k), int64(len(k) + len(v))}, &f, s.safe.Physical())
		ok = s.all.Next()
	}
	return history, true, nil
}

// intent adds the transaction of an intent to s.unsettled if it started at or below the safe point.
func (s *sweep) intent(key, stored []byte) error {
	in, err := parseIntent(stored)
	if err == nil && in.start <= s.safe {
		s.unsettled, s.cleanUpTo = append(s.unsettled, in.lockedError(key)), min(s.cleanUpTo, in.start)
	}
	return err
}

// mark handles the mark under the iterator and advances the iterator. Marks above the safe point are skipped. If the
// transaction may have intents left, it is added to s.unsettled. Otherwise the mark is added to history for removal.
// ok reports whether the iterator is still valid.
func (s *sweep) mark(history *keyHistory, k []byte, f *foundVersion) (ok bool) {
	if keys.TimeOf(f.ts) > s.safe {
		return s.all.SeekGE(keys.Mark(history.key, s.safe))
	}
	if f.mayHaveIntents() {
		primary := intent{start: keys.TimeOf(f.ts), primary: true}
		s.unsettled = append(s.unsettled, primary.lockedError(history.key))
		s.cleanUpTo = min(s.cleanUpTo, primary.start-1) // the recovery may fail
	} else {
		s.versionCount++
		s.versionsSeen++
		history.marks = append(history.marks, versionRef{bytes.Clone(k), int64(len(k) + f.size)})
	}
	return s.all.Next()
}

// add adds the next older version.
func (h *keyHistory) add(ref versionRef, f *foundVersion, safeMillis int64) {
	if h.visible.key != nil {
		h.older = append(h.older, ref)
		return
	}
	h.visible, h.dead, h.expiry = ref, !f.exists(safeMillis), f.expiry
}

// end returns the first engine key after all versions of h.key.
func (h *keyHistory) end() []byte { return keys.Data(append(bytes.Clone(h.key), 0)) }

// remove deletes all versions in history except for the value that a read at the safe point returns. A tombstone or
// expired value is deleted only together with all older versions. Otherwise an older version would become visible.
func (s *sweep) remove(history *keyHistory) {
	s.drop(history.marks)
	if history.visible.key == nil {
		return
	}
	doomed := history.older
	if history.dead {
		doomed = append([]versionRef{history.visible}, history.older...)
	} else if history.noNewer && history.expiry != 0 {
		s.expiring = s.expiring.add(history.expiry, s.safe.Physical(), uint64(history.visible.size))
		s.mustRecord = true
	}
	if len(doomed) < rangeDeleteMin {
		s.drop(doomed)
		return
	}
	for _, ref := range doomed {
		s.delta -= ref.size
	}
	s.batch.DeleteRange(doomed[0].key, history.end())
}

func (s *sweep) drop(list []versionRef) {
	for _, ref := range list {
		s.batch.Delete(ref.key)
		s.delta -= ref.size
	}
}

// removeOldest handles a key with too many versions for one step. It removes as many as the step's limits allow, oldest
// first. It keeps history.visible until a later step can handle all remaining versions at once.
func (s *sweep) removeOldest(history *keyHistory) {
	if history.visible.key == nil {
		s.drop(history.marks)
		return
	}
	var oldest []byte
	count, readBytes := 0, 0
	for ok := s.all.SeekLT(history.end()); ok; ok = s.all.Prev() {
		k, v := s.all.Item()
		if keys.Compare(k, history.visible.key) <= 0 ||
			count == s.stepLimit || readBytes >= stepReadBytes {
			break
		}
		oldest = append(oldest[:0], k...)
		count, readBytes = count+1, readBytes+len(k)+len(v)
	}
	if count > 0 {
		s.delta -= int64(readBytes)
		s.batch.DeleteRange(oldest, history.end())
	}
}
