package mvcc

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/fault"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/storage"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// intent is the provisional version of a key, written by a transaction that has not been settled yet. It locks the key.
// It is stored under the engine key without a timestamp, which sorts before all versions.
type intent struct {
	start       proto.Timestamp // the transaction's start timestamp, which is also its id
	written     proto.Timestamp // the prewrite's timestamp; the commit is at or above it
	untilMillis int64           // the transaction's time limit; after it, any node may end it
	primary     bool            // this is the transaction's primary key
	oneRound    bool            // primary key only: committed once all intents are written
	large       bool            // the transaction writes its intents in several batches
	lockOnly    bool            // the transaction has only read the key, and version is empty
	// keys are in routing form. In the primary key's intent, they are all other keys of the transaction. Every other
	// intent has only the primary key here.
	keys [][]byte
	// version is the version to write on commit, with header.ahead unset. For a stream, it is the encoding of a pending
	// append (pendingAppend).
	version []byte
}

const (
	intentFormat = 0x12

	intentPrimary    = 1
	intentOneRound   = 2
	intentLarge      = 4
	intentLockOnly   = 8
	intentFlagsKnown = intentPrimary | intentOneRound | intentLarge | intentLockOnly
	intentFixedBytes = 2 + 3*8
)

// LockedError is returned when a command meets the intent of a transaction that may have been committed. It is also
// returned, with only Key set, when a prewrite has to yield to commands that are ahead of it in the key's queue
// (Env.Queues).
type LockedError struct {
	Key         []byte          // the locked key, as a replicated key
	Primary     []byte          // the transaction's primary key, in routing form
	Start       proto.Timestamp // the transaction's start timestamp
	UntilMillis int64           // the transaction's time limit, in milliseconds since 1970
	Large       bool            // the transaction may take seconds; reads try a PushRequest first
	LockOnly    bool            // the transaction has only read the key
}

func (e *LockedError) Error() string {
	return fmt.Sprintf("the key is locked by the transaction that started at %s", e.Start)
}

// errEnded is returned for a prewrite whose transaction has already ended or has to abort.
var errEnded = errors.New("the transaction has ended")

// appendList appends the length of list to b, and then each element, prefixed by its length.
func appendList(b []byte, list [][]byte) []byte {
	b = binary.AppendUvarint(b, uint64(len(list)))
	for _, k := range list {
		b = binary.AppendUvarint(b, uint64(len(k)))
		b = append(b, k...)
	}
	return b
}

// parseList is the inverse of appendList. The results alias b.
func parseList(b []byte) (list [][]byte, rest []byte, ok bool) {
	count, w := binary.Uvarint(b)
	if w <= 0 || count > uint64(len(b)) {
		return nil, nil, false
	}
	b = b[w:]
	for range count {
		n, w := binary.Uvarint(b)
		if w <= 0 || n > uint64(len(b)-w) {
			return nil, nil, false
		}
		list, b = append(list, b[w:w+int(n)]), b[w+int(n):]
	}
	return list, b, true
}

func (in *intent) append(b []byte) []byte {
	flags := byte(0)
	if in.primary {
		flags |= intentPrimary
	}
	if in.oneRound {
		flags |= intentOneRound
	}
	if in.large {
		flags |= intentLarge
	}
	if in.lockOnly {
		flags |= intentLockOnly
	}
	b = append(b, intentFormat, flags)
	b = binary.BigEndian.AppendUint64(b, uint64(in.start))
	b = binary.BigEndian.AppendUint64(b, uint64(in.written))
	b = binary.BigEndian.AppendUint64(b, uint64(in.untilMillis))
	return append(appendList(b, in.keys), in.version...)
}

// parseIntent parses a stored intent. The result aliases b.
func parseIntent(b []byte) (intent, error) {
	if len(b) < intentFixedBytes || b[0] != intentFormat || b[1]&^intentFlagsKnown != 0 {
		return intent{}, badIntent(b)
	}
	in := intent{
		start:       proto.Timestamp(binary.BigEndian.Uint64(b[2:])),
		written:     proto.Timestamp(binary.BigEndian.Uint64(b[10:])),
		untilMillis: int64(binary.BigEndian.Uint64(b[18:])),
		primary:     b[1]&intentPrimary != 0, oneRound: b[1]&intentOneRound != 0,
		large: b[1]&intentLarge != 0, lockOnly: b[1]&intentLockOnly != 0,
	}
	var ok bool
	in.keys, in.version, ok = parseList(b[intentFixedBytes:])
	if !ok || !in.primary && len(in.keys) != 1 {
		return intent{}, badIntent(b)
	}
	return in, nil
}

func badIntent(b []byte) error {
	return rpcerr.Integrity(fmt.Sprintf("a stored intent of %d bytes is malformed", len(b)))
}

// checkIntent returns nil if the command may ignore an intent on key, and a *LockedError otherwise. The parameter at is
// the read timestamp, or 0 for a read of the newest version. An intent is ignored if it belongs to the command's own
// transaction or to one in Env.Pushed, or if it is newer than the read timestamp or Env.IntentCutoff.
//
// A lock-only intent blocks only writes. checkIntent recognises a read or a condition by a nonzero read timestamp or by
// e.getsNewest.
func (e *eval) checkIntent(key, stored []byte, at proto.Timestamp) error {
	in, err := parseIntent(stored)
	if err != nil {
		return err
	}
	if in.start == e.txnStart || at != 0 && in.written > at ||
		e.IntentCutoff != 0 && in.written > e.IntentCutoff {
		return nil
	}
	if slices.Contains(e.Pushed, in.start) || in.lockOnly && (at != 0 || e.getsNewest) {
		return nil
	}
	return in.lockedError(key)
}

// lockedError returns the error of a command that has met the intent on a key.
func (in *intent) lockedError(key []byte) *LockedError {
	primary := keys.Routing(key)
	if !in.primary {
		primary = in.keys[0]
	}
	return &LockedError{Key: bytes.Clone(key), Primary: bytes.Clone(primary), Start: in.start,
		UntilMillis: in.untilMillis, Large: in.large, LockOnly: in.lockOnly}
}

// ownIntent returns the intent of the command's transaction on a key, and the length of its stored form. ok is false
// if there is none.
func (e *eval) ownIntent(key []byte) (in intent, size int, ok bool, err error) {
	it, err := e.iter()
	if err != nil {
		return intent{}, 0, false, err
	}
	intentKey := keys.Data(key)
	if bytes.Equal(intentKey, e.noIntent) {
		return intent{}, 0, false, nil
	}
	found := it.SeekPrefixGE(intentKey)
	k, v := it.Item()
	if !found || !bytes.Equal(k, intentKey) {
		e.noIntent = intentKey
		return intent{}, 0, false, nil
	}
	in, err = parseIntent(bytes.Clone(v))
	return in, len(v), err == nil && in.start == e.txnStart, err
}

// txnMark is the mark that a transaction leaves on its primary key (keys.Mark).
type txnMark struct {
	size int // of the stored value
	// committed is the commit timestamp, or 0 if the transaction was aborted.
	committed proto.Timestamp
	settled   bool     // the transaction is committed and has no intents left
	others    [][]byte // keys that may still have intents of the committed transaction
}

func (m *txnMark) append(start proto.Timestamp) []byte {
	h := header{kind: kindMark, start: start}
	b := h.append(nil)
	if m.committed == 0 {
		return b
	}
	if b = binary.BigEndian.AppendUint64(b, uint64(m.committed)); m.settled {
		return b
	}
	return appendList(b, m.others)
}

// mayHaveIntents reports whether f is the mark of a committed transaction that may have intents left. Such a mark has a
// list of keys after the 8 bytes of its commit timestamp.
func (f *foundVersion) mayHaveIntents() bool { return f.kind == kindMark && len(f.rest) > 8 }

// readMark returns the mark of the command's transaction on a key. ok is false if there is none.
func (e *eval) readMark(key []byte) (mark txnMark, ok bool, err error) {
	it, err := e.iter()
	if err != nil {
		return txnMark{}, false, err
	}
	markKey := keys.Mark(key, e.txnStart)
	if !it.SeekPrefixGE(markKey) {
		return txnMark{}, false, nil
	}
	k, v := it.Item()
	if !bytes.Equal(k, markKey) {
		return txnMark{}, false, nil
	}
	h, rest, err := parseVersion(bytes.Clone(v))
	if err != nil {
		return txnMark{}, false, err
	}
	if h.kind != kindMark {
		return txnMark{}, false, badVersion(v)
	}
	mark.size = len(v)
	if len(rest) == 0 {
		return mark, true, nil
	}
	if len(rest) < 8 {
		return txnMark{}, false, badVersion(v)
	}
	mark.committed = proto.Timestamp(binary.BigEndian.Uint64(rest))
	if mark.settled = len(rest) == 8; mark.settled {
		return mark, true, nil
	}
	if mark.others, _, ok = parseList(rest[8:]); !ok {
		return txnMark{}, false, badVersion(v)
	}
	return mark, true, nil
}

// writeMark writes the mark with the outcome of the command's transaction on a key. A mark has two purposes: to give
// the outcome for the remaining intents of a committed transaction, and to reject a late prewrite. writeMark writes
// nothing if neither applies. That is the case if no committed intents remain and the transaction started at or below
// the safe point, because prewrite rejects such a transaction even without a mark.
func (e *eval) writeMark(key []byte, mark txnMark) {
	if mark.committed != 0 && !mark.settled || e.txnStart > e.SafePoint {
		e.set(keys.Mark(key, e.txnStart), mark.append(e.txnStart))
	}
}

// prewrite writes the intents for the keys of a request. It is idempotent. lockOnly lists the replicated keys that get
// lock-only intents.
func (e *eval) prewrite(
	r *internalpb.PrewriteRequest, lockOnly [][]byte,
) (*internalpb.PrewriteResponse, error) {
	resp := &internalpb.PrewriteResponse{}
	e.txnStart, e.inIndex = proto.Timestamp(r.Start), r.Index
	if e.txnStart <= e.SafePoint || e.Now.Physical() > r.UntilMs && !r.Heartbeats {
		fault.Reached("prewrite-too-late")
		return resp, errEnded
	}
	c := change{conditions: r.Part.Conditions, mutations: r.Part.Mutations, id: r.Part.RequestId}
	ts, err := e.findDuplicate(&c, r.Digest)
	if err != nil || ts != 0 {
		resp.Duplicate = uint64(ts)
		return resp, err
	}
	if len(c.mutations) == 0 && c.id != nil { // the first stream recognises a duplicate
		if resp.Known, err = e.recordedBefore(r.Part.Appends, r.Part.Sends); err != nil || resp.Known {
			return resp, err
		}
	}
	if err := e.checkConditions(&c); err != nil {
		return nil, err
	}
	for i, m := range c.mutations {
		id := c.id
		if i > 0 {
			id = nil // only the first mutation's version holds the request id
		}
		written, err := e.lockMutation(r, m, id)
		if err != nil {
			return resp, err
		}
		resp.Written = max(resp.Written, uint64(written))
	}
	e.inIndex = true
	for _, m := range r.Entries {
		written, err := e.lockMutation(r, m, nil)
		if err != nil {
			return resp, err
		}
		resp.Written = max(resp.Written, uint64(written))
	}
	for _, key := range lockOnly {
		written, err := e.lockRead(r, key)
		if err != nil {
			return resp, err
		}
		resp.Written = max(resp.Written, uint64(written))
	}
	resp.ExpiresMs = e.minExpiry
	// A value on which the prewrite depends may expire before the commit. Abort in that case, unless the coordinator
	// compares the expiry with the commit timestamp itself.
	resp.Expiring = e.minExpiry != 0 && e.minExpiry <= r.UntilMs && !r.ChecksExpiry
	if resp.Expiring {
		return resp, errEnded
	}
	for _, req := range r.Part.Appends {
		if err := e.lockStream(r, req.Stream, func() (pendingAppend, error) { return e.reserve(req) }, resp); err != nil {
			return resp, err
		}
	}
	for _, w := range ConversationsOf(r.Part) {
		if err := e.lockConversation(r, w, resp); err != nil {
			return resp, err
		}
	}
	if r.Members != nil {
		return resp, e.lockMembers(r, resp)
	}
	return resp, nil
}

// lockMutation writes the intent of one mutation and returns its timestamp. It fails with errEnded if the transaction
// has ended.
func (e *eval) lockMutation(
	r *internalpb.PrewriteRequest, m *vipkvpb.Mutation, id *vipkvpb.RequestId,
) (written proto.Timestamp, err error) {
	key := mutatedKey(e.Tenant, m, e.inIndex)
	if err := e.checkInRange(key); err != nil {
		return 0, err
	}
	in, _, exists, err := e.ownIntent(key)
	if exists && m.Number != nil { // a repeated prewrite must report the same expiry as the first
		h, _, err := parseVersion(in.version)
		e.trackExpiry(h.expiry)
		return in.written, err
	}
	if err != nil || exists {
		return in.written, err
	}
	if in, err = e.newIntent(r, key); err != nil {
		return 0, err
	}
	last, err := e.lookup(key, 0)
	if err != nil {
		return 0, err
	}
	if last.start == e.txnStart { // the transaction has already committed this key
		fault.Reached("prewrite-after-the-end")
		return 0, errEnded
	}
	if last.ts >= e.Now {
		return 0, errTimestampOrder(e.Now, last.ts)
	}
	if e.inIndex && !m.Delete && last.kind != kindPut {
		if err := e.takePlace(key); err != nil {
			return 0, err
		}
	}
	h, value := e.header(m, id, e.txnStart), m.Value
	if m.Number != nil {
		if value, h.expiry, err = e.numberAfter(m, key, &last); err != nil {
			return 0, err
		}
		e.trackExpiry(h.expiry)
	}
	if in.version, err = e.sealVersion(&h, key, r.Digest, value); err != nil {
		return 0, err
	}
	e.set(keys.Data(key), in.append(nil))
	return e.Now, nil
}

// newIntent returns the transaction's intent for a key, without a version. It fails with errEnded if the key has the
// transaction's mark, and with a *LockedError if another command is ahead in the key's queue.
func (e *eval) newIntent(r *internalpb.PrewriteRequest, key []byte) (intent, error) {
	if e.Queues != nil && !e.Queues.MayLock(key, e.txnStart) {
		fault.Reached("prewrite-queued")
		return intent{}, &LockedError{Key: key}
	}
	in := intent{start: e.txnStart, written: e.Now, untilMillis: r.UntilMs, keys: [][]byte{r.Primary},
		primary: bytes.Equal(keys.Routing(key), r.Primary), large: r.Large}
	if !in.primary {
		return in, nil
	}
	in.oneRound, in.keys = r.OneRound, r.Others
	_, marked, err := e.readMark(key)
	if marked {
		fault.Reached("prewrite-after-the-end")
		return in, errEnded
	}
	return in, err
}

// push reports whether the command's transaction is certain not to commit at or below Env.Now. If its primary key has
// neither an intent nor a mark, the key has not been prewritten yet. This command is a read at Env.Now, so any later
// prewrite of the key gets a timestamp above Env.Now, and so does the commit.
func (e *eval) push(primary []byte) (bool, error) {
	if err := e.checkInRange(primary); err != nil {
		return false, err
	}
	in, _, ok, err := e.ownIntent(primary)
	if err != nil || ok {
		return in.written > e.Now, err
	}
	mark, _, err := e.readMark(primary)
	return mark.committed == 0 || mark.committed > e.Now, err
}

// undo discards the writes of the evaluation so far.
func (e *eval) undo() {
	e.batch, e.delta, e.dropped, e.joined = storage.Batch{}, 0, nil, joinedChanges{}
}
