package coordinator

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/rpcerr"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// This file has what differs in a Commit with sends or changes of members (C8, C11).

// checkSlack is how many times as long as its probe the check of a transaction's reads may take.
const checkSlack = 4

// planConversations sets t.conversations and t.entries, and makes the greatest of their heads the primary key. It must be
// called before the first addLock.
func (t *transaction) planConversations() {
	var greatest []byte
	at := 0
	for i, w := range mvcc.ConversationsOf(t.req) {
		t.conversations = append(t.conversations, w.WithID(t.req.RequestId))
		if w.Members != nil {
			t.entries = append(t.entries, mvcc.CommitOfMembers(w.Members).Mutations...)
		}
		if head := keys.StreamHead(t.tenant, w.Stream()); bytes.Compare(head, greatest) > 0 {
			greatest, at = head, i
		}
	}
	t.primaryAt = t.firstConversation() + at
}

// firstHead returns the index in t.locks of the first stream's head, and firstConversation that of the first conversation's.
func (t *transaction) firstHead() int         { return len(t.req.Mutations) + len(t.entries) }
func (t *transaction) firstConversation() int { return t.firstHead() + len(t.req.Appends) }

// isConversation reports whether t.locks[i] is the head of a conversation.
func (t *transaction) isConversation(i int) bool {
	n := i - t.firstConversation()
	return 0 <= n && n < len(t.conversations)
}

// addEntry adds a mutation of the index to a prewrite. Only Part.Mutations can recognise a duplicate, so a transaction
// without mutations of plain keys has its entries there.
func (t *transaction) addEntry(r *internalpb.PrewriteRequest, m *vipkvpb.Mutation) {
	if len(t.req.Mutations) == 0 {
		r.Index, r.Part.Mutations = true, append(r.Part.Mutations, m)
	} else {
		r.Entries = append(r.Entries, m)
	}
}

// memberConditions returns the client's indexes of the conditions on members in a part, in the part's order.
func (t *transaction) memberConditions(part []int) (indexes []int) {
	for _, i := range part {
		if t.isConversation(i) {
			indexes = append(indexes, t.conversations[i-t.firstConversation()].Indexes...)
		}
	}
	return indexes
}

// mayCommitAtHeadLocked reports whether the prewrite of a part may also commit the transaction (C11). The caller holds t.answers.
//
// If such a prewrite gets no answer, the other intents stay until its range is back. An intent in the index would block a user's
// whole inbox meanwhile, so a change of members commits in this way only if it lies in one range.
func (t *transaction) mayCommitAtHeadLocked(part []int) bool {
	a := &t.answers
	heads := 0
	for _, i := range part {
		if t.isConversation(i) {
			heads++
		}
	}
	return heads == 1 && slices.Contains(part, t.primaryAt) && a.prepared+len(part) == len(t.locks) && !t.large() &&
		!t.checksAtCommit() && a.expires == 0 && a.editsUntil == 0 && (len(t.entries) == 0 || a.prepared == 0)
}

// checksAtCommit reports whether some reads of the transaction are checked while it holds all its intents.
func (t *transaction) checksAtCommit() bool { return len(t.deferred)+len(t.req.Unchanged) > 0 }

// probe reads what the transaction has to check while it holds the heads of conversations, before it locks anything. So a key
// whose range is down, or that has an abandoned intent, holds up this call and no conversation. probe returns the time that the
// real check may take, or 0 for no limit. It reports no failed condition, because an earlier attempt may be its cause (C7).
func (t *transaction) probe(ctx context.Context) (limit time.Duration, err error) {
	if len(t.conversations) == 0 || !t.checksAtCommit() {
		return 0, nil
	}
	began := t.c.cfg.MonotonicMs()
	now, err := t.c.Begin(ctx) // t.start may be from the stock (C10)
	if err == nil {
		err = t.check(ctx, now, false)
	}
	if _, refused := errors.AsType[rpcerr.Error](err); err != nil && (!refused || rpcerr.RetryOf(err) != rpcerr.Final) {
		return 0, err
	}
	return time.Duration(max(t.ttlMillis, checkSlack*(t.c.cfg.MonotonicMs()-began))) * time.Millisecond, nil
}

// checkWithin runs the check of the transaction's reads. If that takes longer than limit, it fails with a retryError, so that the
// heads are released. 0 is no limit.
func (t *transaction) checkWithin(ctx context.Context, limit time.Duration, check func(context.Context) error) error {
	if limit == 0 {
		return check(ctx)
	}
	limited, cancel := t.c.cfg.Wait.WithTimeout(ctx, limit)
	defer cancel()
	err := check(limited)
	if err != nil && limited.Err() != nil {
		return &retryError{rpcerr.Throttled("a range with keys that the transaction has read answers too slowly", t.c.cfg.BackoffMax)}
	}
	return err
}
