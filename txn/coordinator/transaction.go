package coordinator

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/fault"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/reqid"
	"github.com/vipkv/vipkv/proto/rpcerr"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/proto/wait"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// transaction is one attempt to commit a request.
type transaction struct {
	settler
	req     *vipkvpb.CommitRequest
	appends []*vipkvpb.AppendRequest // copies of req.Appends with req's request id
	// members is set for a SetMembers. The mutations then lie in the index, and the only append stands for members.
	members *vipkvpb.SetMembersIfRequest
	// conversations has the sends and changes of members of a Commit, with req's request id. entries are their mutations of the index.
	conversations []mvcc.ConversationWrite
	entries       []*vipkvpb.Mutation
	// locks are the replicated keys that get intents: those of the mutations and entries, the heads of the appends and
	// conversations, and the keys that lockReads adds, in this order. The first one recognises a duplicate. It is the primary
	// key, unless the transaction sends or changes members (C8).
	locks     [][]byte
	primaryAt int      // index of the primary key in locks
	others    [][]byte // the other locks, without the tenant prefix (keys.Routing)
	batches   [][]int  // indexes into locks: see makeBatches
	sent      [][]int  // the batches of a large transaction that were sent
	sliced    bool     // the batches are slices

	// The next three fields hold indexes into req.Conditions.
	conditions         map[string][]int // by changed key: checked by the key's prewrite
	lockOnlyConditions [][]int          // for each key that lockReads adds: checked by its prewrite
	deferred           []int            // all others: checked at the commit timestamp

	keyBytes    int   // total size of the changed keys
	oneRound    bool  // the transaction is committed as soon as all its intents are written
	deferChecks bool  // see newTransaction
	beganMs     int64 // see beginning
	ttlMillis   int64 // time limit, relative to beganMs or the last heartbeat
	commitSent  bool  // the primary key of a two-round transaction may have been committed
	answers     answers
}

// answers collects the responses of the ranges to the prewrites.
type answers struct {
	sync.Mutex
	written   proto.Timestamp // newest timestamp of the intents
	duplicate uint64          // commit timestamp of an earlier attempt of the request, or 0
	// hasRecords is true if the request has only appends, and its first stream already contains the records.
	hasRecords       bool
	notDuplicate     bool            // the range of locks[0] has answered, and reported no duplicate
	refusal          error           // an error that no retry can fix
	refusedByPrimary bool            // the refusal came from that range
	retry            *retryError     // set if another attempt may succeed
	expiring         bool            // a value that the attempt relies on may expire before the commit
	expires          int64           // earliest expiry of such values, in Unix ms; 0: none expires
	editsUntil       proto.Timestamp // see awaitEdits
	prepared         int             // the number of locks that have their intents
	committed        bool            // the last prewrite has committed the transaction (C11)

	appended []*vipkvpb.AppendResponse // one per append and conversation; Version is set after the commit
}

// retryError is returned when an attempt was aborted, and another one may succeed.
type retryError struct{ cause error }

func (e *retryError) Error() string { return "the transaction was aborted: " + e.cause.Error() }
func (e *retryError) Unwrap() error { return e.cause }

// conflict returns the retryError for an attempt that has conflicted with another transaction.
func (c *Coordinator) conflict() *retryError {
	reason := "other transactions change the same keys"
	return &retryError{rpcerr.Throttled(reason, c.cfg.BackoffMax)}
}

// newTransaction prepares one attempt to commit req. If deferChecks is true, all conditions are checked at the commit
// timestamp instead of in the prewrites, and so is the expiry of values that Add or SetMax mutations change. Commit
// sets deferChecks after an attempt has failed because such a value might expire before the commit.
func newTransaction(
	c *Coordinator, tenant proto.TenantID, req *vipkvpb.CommitRequest, members *vipkvpb.SetMembersIfRequest,
	b beginning, deferChecks bool,
) *transaction {
	t := &transaction{settler: settler{c: c, tenant: tenant, start: b.start}, req: req, members: members,
		conditions: map[string][]int{}, deferChecks: deferChecks, beganMs: b.beganMs, ttlMillis: timeLimitMillis}
	if fault.Buggify("short-time-to-live") {
		t.ttlMillis = 15
	}
	t.appends = mvcc.WithID(req.Appends, req.RequestId)
	if mvcc.HasConversations(req) {
		t.planConversations()
	}
	t.answers.appended = make([]*vipkvpb.AppendResponse, len(t.appends)+len(t.conversations))
	sizes := make([]int, 0, len(req.Mutations)+len(req.Appends))
	keyOf := keys.Plain
	if members != nil {
		keyOf, t.primaryAt = keys.Index, len(req.Mutations)
	}
	for _, m := range req.Mutations {
		t.addLock(keyOf(tenant, m.Key))
		t.conditions[string(m.Key)] = nil
		t.keyBytes += len(m.Key)
		sizes = append(sizes, len(m.Key)+len(m.Value))
	}
	for _, m := range t.entries {
		t.addLock(keys.Index(tenant, m.Key))
		t.keyBytes += len(m.Key)
		sizes = append(sizes, len(m.Key))
	}
	for _, a := range req.Appends {
		head := keys.StreamHead(tenant, a.Stream)
		t.addLock(head)
		t.keyBytes += len(head)
		sizes = append(sizes, gproto.Size(a)+gproto.Size(members)+len(a.Records)*(len(head)+recordOverhead))
	}
	for _, w := range t.conversations {
		head := keys.StreamHead(tenant, w.Stream())
		t.addLock(head)
		t.keyBytes += len(head)
		sizes = append(sizes, w.Size()+len(head))
	}
	for _, n := range sizes {
		t.bytes += n
	}
	t.batches = t.makeBatches(sizes)
	for i, cond := range req.Conditions {
		if list, changed := t.conditions[string(cond.Key)]; changed && !deferChecks {
			t.conditions[string(cond.Key)] = append(list, i)
		} else {
			t.deferred = append(t.deferred, i)
		}
	}
	t.oneRound = !deferChecks && len(t.deferred) == 0 && t.fitsOneRound(0, 0)
	return t
}

// fitsOneRound reports whether the transaction has no spans to check (CommitRequest.Unchanged), and is small enough for
// one round even with n more keys of the given total size.
func (t *transaction) fitsOneRound(n, size int) bool {
	return len(t.req.Unchanged) == 0 && !t.large() &&
		len(t.others)+n < oneRoundKeys && t.keyBytes+size <= oneRoundBytes
}

// addLock adds a key to t.locks.
func (t *transaction) addLock(key []byte) {
	if t.locks = append(t.locks, key); len(t.locks) == t.primaryAt+1 {
		t.primary = keys.Routing(key)
	} else {
		t.others = append(t.others, keys.Routing(key))
	}
}

// commit makes the attempt. If inOrder is true, it prewrites range by range in key order and waits for the intents of
// other transactions. It fails with a retryError if another attempt may succeed.
func (t *transaction) commit(
	ctx context.Context, inOrder bool,
) (*vipkvpb.CommitResponse, error) {
	if len(t.locks) == 0 {
		return &vipkvpb.CommitResponse{Version: uint64(t.start)}, t.check(ctx, t.start, false)
	}
	if t.large() {
		defer t.reportProgress()()
	}
	stopHeartbeats := t.startHeartbeats(ctx)
	checkLimit, err := t.probe(ctx)
	if err != nil {
		stopHeartbeats()
		return nil, err
	}
	commit, err := t.prewrite(ctx, inOrder)
	if err == nil {
		commit, err = t.awaitEdits(ctx, commit)
	}
	if err == nil {
		err = t.checkWithin(ctx, checkLimit, func(ctx context.Context) (err error) {
			err = t.check(ctx, commit, true)
			return err
		})
	}
	stopHeartbeats()
	if err == nil && !t.oneRound && !t.answers.committed {
		t.commitSent = true
		err = t.commitPrimary(ctx, commit)
	}
	if err != nil {
		return t.abort(ctx, err)
	}
	if t.large() {
		t.commitLarge(ctx, commit)
	} else {
		t.runSettling(ctx, func(ctx context.Context) {
			if !t.oneRound || t.commitPrimary(ctx, commit) == nil {
				t.commitOthers(ctx, commit, t.others)
			}
		})
	}
	for _, a := range t.answers.appended {
		a.Version = uint64(commit)
	}
	return mvcc.AnswerOfCommit(t.req, uint64(commit), false, t.answers.appended), nil
}

// abort ends an attempt that failed with err, and returns the result for the caller.
func (t *transaction) abort(ctx context.Context, err error) (*vipkvpb.CommitResponse, error) {
	var outcome *internalpb.SettleResponse
	abortErr := ctx.Err()
	if abortErr == nil {
		outcome, abortErr = t.settlePrimary(ctx, internalpb.SettleRequest_STEP_ABORT, 0)
	}
	if outcome.GetCommitted() != 0 {
		fault.Reached("committed-after-all")
		if commit := proto.Timestamp(outcome.Committed); t.large() {
			t.commitLarge(ctx, commit)
		} else {
			t.runSettling(ctx, func(ctx context.Context) { t.commitOthers(ctx, commit, t.others) })
		}
		return t.committedResponse(ctx, outcome.Committed, false)
	}
	version, hasRecords := t.answers.duplicate, t.answers.hasRecords
	t.runSettling(ctx, func(ctx context.Context) {
		if abortErr != nil && !t.oneRound && !t.commitSent {
			// Only this coordinator could commit the attempt, so no range has to wait for that of the primary key.
			wait.All(t.c.cfg.Wait,
				func() { _, _ = t.settlePrimary(ctx, internalpb.SettleRequest_STEP_ABORT, 0) },
				func() { _, _ = t.settleOthers(ctx, internalpb.SettleRequest_STEP_ABORT, 0, t.sentOthers()) })
			return
		}
		if abortErr != nil {
			outcome, err := t.settlePrimary(ctx, internalpb.SettleRequest_STEP_ABORT, 0)
			if err != nil {
				return // the transaction is recovered when a command meets one of its intents
			}
			if outcome.Committed != 0 {
				t.commitOthers(ctx, proto.Timestamp(outcome.Committed), t.others)
				return
			}
		}
		_, _ = t.settleOthers(ctx, internalpb.SettleRequest_STEP_ABORT, 0, t.sentOthers())
		if fault.Buggify("prewrite-again") {
			_, _ = t.prewrite(ctx, false)
		}
	})
	if refusal, switched := errors.AsType[*rpcerr.NotPrimaryError](abortErr); switched {
		return nil, refusal // the primary recovers the attempt, and answers the retry
	}
	if leaderless, ok := errors.AsType[rpcerr.Error](abortErr); ok && errors.Is(abortErr, mvcc.ErrUnavailable) {
		unknown := rpcerr.Ambiguous("a part of the transaction got no answer: " + leaderless.Error())
		return nil, fmt.Errorf("%w: %w", mvcc.ErrUnavailable, unknown)
	}
	if abortErr != nil {
		return nil, rpcerr.Ambiguous("a part of the transaction got no answer")
	}
	if version != 0 || hasRecords {
		return t.committedResponse(ctx, version, true)
	}
	if rpcerr.RetryOf(err) == rpcerr.Final && t.mayHaveLostPrimary(ctx, outcome) {
		return nil, t.c.conflict() // the next attempt repeats the check for a duplicate (C7)
	}
	return nil, err
}

// mayHaveLostPrimary reports whether recovery may have removed the primary key's intent before the attempt aborted
// itself. If so, another attempt of the request may have committed and caused a condition to fail (C7). abortResp is
// the response to the abort.
//
// mayHaveLostPrimary returns false for a one-round attempt, an attempt with a single intent, and a SetMembers (C8). All
// evaluate their conditions only at timestamps before any recovery.
func (t *transaction) mayHaveLostPrimary(
	ctx context.Context, abortResp *internalpb.SettleResponse,
) bool {
	hadIntent := t.answers.notDuplicate && !t.answers.refusedByPrimary
	if !hadIntent || t.oneRound || t.members != nil || len(t.others) == 0 || len(abortResp.Others) > 0 {
		return false
	}
	// The abort found no intent on the primary key. Either recovery removed it, or the abort was delivered twice.
	// Recovery is possible only after the time limit (C4).
	now, err := t.c.cfg.Oracle.Timestamps(ctx, 1)
	return err != nil || now.Physical() > t.beganMs+t.ttlMillis
}

// committedResponse returns the response of a request that turns out to be committed already, by an earlier attempt or
// despite an error in this one. It reads the sequence numbers of the appended records from the streams. version is the
// commit timestamp, or 0 if it is unknown because the commit was detected by the records in the first stream. duplicate
// is true if an earlier attempt committed.
func (t *transaction) committedResponse(
	ctx context.Context, version uint64, duplicate bool,
) (*vipkvpb.CommitResponse, error) {
	if t.members != nil && t.members.Change.Record == nil {
		return &vipkvpb.CommitResponse{Version: version, Duplicate: duplicate}, nil
	}
	appended := make([]*vipkvpb.AppendResponse, len(t.answers.appended))
	key := func(i int) []byte { return t.locks[t.firstHead()+i] }
	err := PerRange(ctx, t.c.cfg.Ranges, indexes(len(appended)), key, func(part []int) error {
		r, order := t.findRequest(part)
		if len(order) == 0 {
			return nil
		}
		resp, err := t.send(ctx, mvcc.Request{Message: r})
		for n, a := range mvcc.AnswerOf[*internalpb.FindAppendsResponse](resp).GetAppended() {
			a.Version, a.Duplicate = cmp.Or(version, a.Version), duplicate
			appended[order[n]] = a
		}
		return err
	})
	var conflict *rpcerr.StreamConflictError
	var reused *rpcerr.RequestReusedError
	switch {
	case version == 0 && (errors.As(err, &conflict) || errors.As(err, &reused)):
		return nil, err // another request has appended to the first stream
	case err != nil: // err itself would wrongly imply that nothing was written
		return nil, rpcerr.Ambiguous("the sequence numbers of the appended records could not be read")
	case version == 0:
		version = appended[0].Version
	}
	return mvcc.AnswerOfCommit(t.req, version, duplicate, appended), nil
}

// findRequest asks for the records of some streams. part and order hold indexes into answers.appended. order has one for each answer.
func (t *transaction) findRequest(part []int) (r *internalpb.FindAppendsRequest, order []int) {
	r = &internalpb.FindAppendsRequest{}
	var sends []int
	for _, i := range part {
		if i < len(t.appends) {
			r.Appends, order = append(r.Appends, t.appends[i]), append(order, i)
		} else if w := t.conversations[i-len(t.appends)]; w.Send != nil {
			r.Sends, sends = append(r.Sends, w.Send), append(sends, i)
		} else if w.Members.Record != nil {
			r.Appends, order = append(r.Appends, mvcc.CommitOfMembers(w.Members).Appends...), append(order, i)
		}
	}
	return r, append(order, sends...)
}

// prewrite writes all intents and returns the newest of their timestamps.
func (t *transaction) prewrite(ctx context.Context, inOrder bool) (proto.Timestamp, error) {
	if inOrder && !t.large() {
		t.c.contended.Add(t.locks, 1)
		defer t.c.contended.Add(t.locks, -1)
	}
	err := t.prewriteBatches(ctx, inOrder)
	a := &t.answers
	switch {
	case a.duplicate != 0 || a.hasRecords:
		return 0, errors.New("an earlier attempt was committed") // abort turns this into a response
	case a.refusal != nil && a.notDuplicate: // a duplicate could cause a false refusal (C7)
		return 0, a.refusal
	case a.retry != nil:
		return 0, a.retry
	case a.expires != 0 && a.expires <= a.written.Physical(): // a value expired before the commit
		return 0, t.c.conflict()
	}
	return a.written, err
}

// prewritePart writes the intents for the keys of t.locks whose indexes are in part. The keys are expected to lie in
// one range. It adds the range's answer to t.answers. It returns an error if there is no point in sending the remaining
// prewrites.
func (t *transaction) prewritePart(ctx context.Context, part []int, inOrder bool) error {
	r := &internalpb.PrewriteRequest{Start: uint64(t.start), Primary: t.primary, Large: t.large(),
		UntilMs: t.beganMs + t.ttlMillis, Part: &vipkvpb.CommitRequest{TurnOwner: t.req.TurnOwner},
		ChecksExpiry: t.deferChecks, Index: t.members != nil}
	r.IssuedMs, r.Heartbeats = reqid.ID(t.req.RequestId.Id).Millis(), !t.oneRound
	if slices.Contains(part, t.primaryAt) {
		r.OneRound, r.Others = t.oneRound, t.others
	}
	findsDuplicate := part[0] == 0
	if findsDuplicate {
		r.Digest = t.digest()
		r.Part.RequestId = t.req.RequestId
	}
	firstAppend, firstLockOnly := t.firstHead(), t.firstHead()+len(t.answers.appended)
	var conditions, appends []int
	for _, i := range part {
		switch {
		case i < len(t.req.Mutations):
			m := t.req.Mutations[i]
			r.Part.Mutations = append(r.Part.Mutations, m)
			conditions = append(conditions, t.conditions[string(m.Key)]...)
		case i < firstAppend:
			t.addEntry(r, t.entries[i-len(t.req.Mutations)])
		case t.isConversation(i):
			t.conversations[i-t.firstConversation()].AddTo(r.Part)
			appends = append(appends, i-firstAppend)
		case t.members != nil:
			r.Members, r.MemberConditions, appends = t.members.Change, t.members.Conditions, append(appends, 0)
		case i < firstLockOnly:
			n := i - firstAppend
			r.Part.Appends, appends = append(r.Part.Appends, t.appends[n]), append(appends, n)
		default:
			conditions = append(conditions, t.lockOnlyConditions[i-firstLockOnly]...)
		}
	}
	r.Part.Conditions = t.pick(conditions)
	conditions = append(conditions, t.memberConditions(part)...)
	a := &t.answers
	a.Lock()
	holdsIntents, refused := a.written != 0, a.refusal != nil && a.notDuplicate
	if t.mayCommitAtHeadLocked(part) {
		r.CommitAbove, t.commitSent = uint64(max(a.written, t.start)), true
	}
	a.Unlock()
	if refused && mvcc.HasConversations(r.Part) { // a conversation is not locked in vain
		return errStop
	}
	resp, err := t.send(ctx, mvcc.Request{Message: r, NoWait: !inOrder, Continued: holdsIntents})
	if errors.Is(err, mvcc.ErrMultiRange) {
		return err
	}
	prewritten := mvcc.AnswerOf[*internalpb.PrewriteResponse](resp)
	a.Lock()
	defer a.Unlock()
	switch retry := rpcerr.RetryOf(err); {
	case err != nil && retry == rpcerr.Final:
		a.refuse(renumber(err, conditions), findsDuplicate)
		a.notDuplicate = a.notDuplicate || findsDuplicate
		if !findsDuplicate { // go on: the range of locks[0] may still report a duplicate (see refuse)
			return nil
		}
	case err != nil && retry == rpcerr.Later, retry == rpcerr.Elsewhere && errors.Is(err, mvcc.ErrUnavailable):
		a.retry = &retryError{err}
	case err != nil || prewritten == nil || prewritten.Aborted:
		a.retry, a.expiring = t.c.conflict(), a.expiring || prewritten.GetExpiring()
	case prewritten.Duplicate != 0 || prewritten.Known:
		a.duplicate, a.hasRecords = prewritten.Duplicate, prewritten.Known
	default:
		for n, i := range appends {
			a.appended[i] = prewritten.Appended[n]
		}
		if prewritten.ExpiresMs != 0 && (a.expires == 0 || prewritten.ExpiresMs < a.expires) {
			a.expires = prewritten.ExpiresMs
		}
		if t.progress != nil {
			t.progress.prepared.Add(uint32(len(part)))
		}
		a.prepared, a.committed = a.prepared+len(part), a.committed || prewritten.Committed
		a.editsUntil = max(a.editsUntil, proto.Timestamp(prewritten.EditsUntil))
		a.written = max(a.written, proto.Timestamp(prewritten.Written))
		a.notDuplicate = a.notDuplicate || findsDuplicate
		return nil
	}
	return errStop
}

func (t *transaction) digest() []byte {
	if t.members != nil {
		return mvcc.DigestOfMembers(t.members.Change, t.members.Conditions)
	}
	return mvcc.Digest(t.req)
}

// errStop makes prewriteBatches stop sending. The reason is in transaction.answers.
var errStop = errors.New("the transaction cannot be committed")

// refuse records that a range has refused the request, and chooses which refusal to report. The parameter primary is
// true if err comes from the range of locks[0]. Among failed conditions, the one with the lowest index is reported.
//
// A refusal from that range overrides all others, because only it detects duplicates. A condition
// in another range may have failed merely because an earlier attempt of the same request has committed and changed the
// key. Reporting that failure would make the client believe that the request had no effect.
func (a *answers) refuse(err error, primary bool) {
	var old, next *rpcerr.ConditionFailedError
	lowerIndex := errors.As(a.refusal, &old) && errors.As(err, &next) && next.Index < old.Index
	if primary || !a.refusedByPrimary && (a.refusal == nil || lowerIndex) {
		a.refusal, a.refusedByPrimary = err, primary
	}
}

// pick returns the request's conditions at the given indexes.
func (t *transaction) pick(indexes []int) (out []*vipkvpb.Condition) {
	for _, i := range indexes {
		out = append(out, t.req.Conditions[i])
	}
	return out
}

// renumber translates the index in a ConditionFailedError from a command's list of conditions to the client's list.
// conditions[i] is the client's index of the command's condition i. Other errors are returned unchanged.
func renumber(err error, conditions []int) error {
	var failed *rpcerr.ConditionFailedError
	if errors.As(err, &failed) && int(failed.Index) < len(conditions) {
		return &rpcerr.ConditionFailedError{ConditionFailed: &vipkvpb.ConditionFailed{
			Index: uint32(conditions[failed.Index]), ActualVersion: failed.ActualVersion}}
	}
	return err
}

// check checks the request's unchanged spans and the conditions in t.deferred at a timestamp. noWait makes it fail
// with a retryError when it meets the intent of another transaction, because waiting while holding intents could
// deadlock.
func (t *transaction) check(ctx context.Context, at proto.Timestamp, noWait bool) error {
	for i, u := range t.req.Unchanged {
		if err := t.checkSpan(ctx, at, noWait, len(t.req.Conditions)+i, u); err != nil {
			return err
		}
	}
	key := func(i int) []byte { return keys.Plain(t.tenant, t.req.Conditions[i].Key) }
	return PerRange(ctx, t.c.cfg.Ranges, t.deferred, key, func(part []int) error {
		r := &internalpb.CheckRequest{Conditions: t.pick(part)}
		return renumber(t.checkPart(ctx, at, noWait, r), part)
	})
}

// checkSpan checks, range by range, that a span has not changed. If it has, the ConditionFailedError reports index.
func (t *transaction) checkSpan(
	ctx context.Context, at proto.Timestamp, noWait bool, index int, u *vipkvpb.Unchanged,
) error {
	for start := u.Start; ; {
		end, err := t.c.plainEnd(ctx, t.tenant, start)
		if err != nil {
			return err
		}
		part := &vipkvpb.Unchanged{Start: start, End: u.End, Since: u.Since}
		more := end != nil && (len(u.End) == 0 || bytes.Compare(end, u.End) < 0) // the span continues in the next range
		if more {
			part.End = end
		}
		r := &internalpb.CheckRequest{Unchanged: []*vipkvpb.Unchanged{part}}
		err = t.checkPart(ctx, at, noWait, r)
		switch {
		case errors.Is(err, mvcc.ErrMultiRange) && ctx.Err() == nil: // the range was split meanwhile
		case err != nil:
			return renumber(err, []int{index})
		case !more:
			return nil
		default:
			start = part.End
		}
	}
}

// checkPart sends a check to one range. It fails with a retryError if noWait is set and the check meets an intent.
func (t *transaction) checkPart(
	ctx context.Context, at proto.Timestamp, noWait bool, r *internalpb.CheckRequest,
) error {
	r.At, r.Start = uint64(at), uint64(t.start)
	resp, err := t.send(ctx, mvcc.Request{Message: r, NoWait: noWait})
	if err == nil && mvcc.AnswerOf[*internalpb.Locked](resp) != nil {
		return t.c.conflict()
	}
	return err
}

// commitPrimary commits the primary key, which makes the outcome final (C2). It fails with a retryError if the
// transaction has been aborted meanwhile.
func (t *transaction) commitPrimary(ctx context.Context, commit proto.Timestamp) error {
	if fault.Buggify("coordinator-sleeps") {
		_ = t.c.cfg.Wait.Sleep(ctx, 2*timeLimitMillis*time.Millisecond)
	}
	outcome, err := t.settlePrimary(ctx, internalpb.SettleRequest_STEP_COMMIT, commit)
	if err == nil && outcome.Committed == 0 {
		return t.c.conflict()
	}
	return err
}
