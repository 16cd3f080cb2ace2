package workload

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"

	"github.com/vipkv/vipkv/chaos/history"
)

const (
	messengerClients = 6
	devices          = 3   // clients (devices) of one user
	conversations    = 6   // number of conversations per tenant; the first is the busiest
	pullRecords      = 20  // page size when pulling new messages or scrolling back
	latestRecords    = 50  // page size when opening a conversation
	resendOneIn      = 100 // one send in this many repeats the previous send under the same id
	// resendWithin is the maximum number of operations between a send and its resend. A store forgets old ids, so it would
	// not recognise a much later resend as a duplicate.
	resendWithin = 50
	// presenceTTLMs is the usual time to live of a presence value (a user's online status).
	presenceTTLMs = 500
	// presenceLongMs is the time to live of some presence values. If a short-lived value overwrites such a value and
	// then expires, the older value must not reappear.
	presenceLongMs = 20_000
	editKeys       = 4 // number of editable messages in a conversation
)

// messenger is a workload with the operations of a messaging application, in realistic proportions. It sends and
// resends messages, advances a user's cursors (see history.Advance) from several devices, pulls new messages,
// opens conversations, lists inboxes, checks membership, edits messages, and refreshes presence.
type messenger struct {
	*base
	users  int               // number of users of each tenant
	states []messengerTenant // the state of each tenant
	drawn  int               // operations drawn so far
}

// messengerTenant is one tenant's conversations and users.
type messengerTenant struct {
	members    []*rotating           // a register for each conversation and user
	edits      []*rotating           // key prefix of each conversation's log and editable messages
	lastSeq    [conversations]uint64 // highest known record number of each conversation
	lastSend   history.Op            // last append that did not fail
	lastSendAt int                   // value of messenger.drawn when lastSend ended
}

func newMessenger(o Options) Workload {
	w := &messenger{base: newBase("messenger", o, messengerClients, o.Tenants...)}
	w.users, w.draw = w.user(w.Clients()-1)+1, w.drawOp
	for _, name := range w.Tenants {
		var t messengerTenant
		for c := range conversations {
			t.edits = append(t.edits, w.newKey(name, w.prefix+"e/"+conversation(c), history.Txn))
			for u := range w.users {
				key := fmt.Sprintf("%sm/%s/%d", w.prefix, conversation(c), u)
				t.members = append(t.members, w.newKey(name, key, history.Read))
			}
		}
		w.states = append(w.states, t)
	}
	return w
}

// user returns the number of the user to which a client belongs, within the client's tenant.
func (w *messenger) user(slot int) int { return slot / len(w.Tenants) / devices }

// drawOp draws an operation for the client with index slot.
func (w *messenger) drawOp(r *rand.Rand, slot int) history.Op {
	w.drawn++
	t, user := &w.states[slot%len(w.states)], w.user(slot)
	c := min(r.IntN(conversations), r.IntN(conversations)) // favors low numbers
	op, membership := w.op(history.Pull, w.stream(c)), t.members[c*w.users+user]
	switch percent := r.IntN(200) / 2; { // 0 to 99; r.IntN(100) would change the runs of known seeds
	case percent < 20:
		op = drawSendMode(r, w.send(r, t, slot, c))
	case percent < 40: // mark messages as read
		op = w.op(history.Advance, w.inbox(user).Key+"/"+conversation(c))
		op.Arg = t.recentSeq(r, c, pullRecords)
	case percent < 65: // pull new messages
		op.Arg, op.Limit = t.recentSeq(r, c, pullRecords), pullRecords
	case percent < 77: // open a conversation
		op.Limit, op.Backward = latestRecords, true
	case percent < 82:
		op = w.inbox(user)
	case percent < 86: // scroll back
		op.Arg, op.Limit = t.recentSeq(r, c, t.lastSeq[c]), pullRecords
	case percent < 94:
		op = w.op(history.Read, membership.keyForRead())
	case percent < 97:
		op = w.edit(r, t.edits[c].keyForWrite())
	case percent < 99:
		op = w.presence(r, slot, c)
	default:
		op = w.write(history.Write, membership.keyForWrite(), slot)
	}
	return op
}

func conversation(c int) string { return fmt.Sprintf("c%d", c) }

func (w *messenger) stream(c int) string { return w.prefix + "c/" + conversation(c) }

// send returns an append of a new message to conversation c, or sometimes a resend of the tenant's last message.
func (w *messenger) send(r *rand.Rand, t *messengerTenant, slot, c int) history.Op {
	if t.lastSend.Key != "" && w.drawn-t.lastSendAt <= resendWithin && r.IntN(resendOneIn) == 0 {
		op := w.op(history.Append, t.lastSend.Key)
		op.Arg = t.lastSend.Arg
		return op
	}
	return w.write(history.Append, w.stream(c), slot)
}

// recentSeq returns a random record number of conversation c, in [t.lastSeq[c]-distance, t.lastSeq[c]].
func (t *messengerTenant) recentSeq(r *rand.Rand, c int, distance uint64) string {
	return strconv.FormatUint(t.lastSeq[c]-min(t.lastSeq[c], r.Uint64N(distance+1)), 10)
}

// inbox returns an operation that reads the cursors of a user. The operation's Key is the common prefix of the cursors'
// keys.
func (w *messenger) inbox(user int) history.Op {
	op := w.op(history.Inbox, fmt.Sprintf("%su/%d", w.prefix, user))
	op.Arg = w.prefix + "c/"
	return op
}

// edit returns a transaction on a message and on the change log of its conversation. Both are lists. The transaction
// either appends to both or reads both.
func (w *messenger) edit(r *rand.Rand, prefix string) history.Op {
	keys := []string{prefix + "/log", fmt.Sprintf("%s/%d", prefix, r.IntN(editKeys))}
	if r.IntN(2) == 0 {
		return w.readTxn(keys)
	}
	op := w.op(history.Txn, "")
	w.valueCount++
	for _, k := range keys {
		m := history.Mop{Part: history.PartAppend, Key: k, Value: strconv.Itoa(w.valueCount)}
		op.Txn = append(op.Txn, m)
	}
	return op
}

func (w *messenger) presence(r *rand.Rand, slot, c int) history.Op {
	op := w.op(history.Peek, fmt.Sprintf("%sp/%d", w.prefix, c))
	if r.IntN(2) == 0 {
		op = w.write(history.Touch, op.Key, slot)
		op.TTLMs = presenceTTLMs
		if r.IntN(4) == 0 {
			op.TTLMs = presenceLongMs
		}
	}
	return op
}

// Ended implements Workload.
func (w *messenger) Ended(op *history.Op) {
	w.base.Ended(op)
	t := &w.states[slices.Index(w.Tenants, op.Tenant)]
	if op.Kind == history.Append && op.Type != history.Fail {
		t.lastSend, t.lastSendAt = *op, w.drawn
	}
	for c := range t.lastSeq {
		if op.Kind == history.Pull && op.Key == w.stream(c) {
			n, _ := strconv.ParseUint(op.Result, 10, 64) // 0 if the pull has failed
			t.lastSeq[c] = max(t.lastSeq[c], n)
		}
	}
}

// Final implements Workload.
func (w *messenger) Final() (ops []history.Op) {
	for i, t := range w.states {
		reads := w.readAll(t.members)
		for c := range conversations {
			reads = append(reads, w.op(history.Stream, w.stream(c)))
		}
		for _, e := range w.readAll(t.edits) {
			for k := range editKeys {
				reads = append(reads, w.readTxn([]string{e.Key + "/log", fmt.Sprintf("%s/%d", e.Key, k)}))
			}
		}
		for u := range w.users {
			reads = append(reads, w.inbox(u))
		}
		for j := range reads {
			reads[j].Tenant = w.Tenants[i]
		}
		ops = append(ops, reads...)
	}
	return ops
}
