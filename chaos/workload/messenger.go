package workload

import (
	"fmt"
	"math/rand/v2"
	"strconv"

	"github.com/vipkv/vipkv/chaos/history"
)

const (
	messengerClients = 6
	devices          = 3 // clients (devices) of one user
	conversations    = 6 // of each tenant; the first is the busiest
	pullRecords      = 20
	latestRecords    = 50
	resendOneIn      = 100 // one in so many sends repeats the last one under the same id
	// A resend comes at most this many operations after the send, because a store forgets old ids.
	resendWithin  = 50
	presenceTTLMs = 500
	// Some values have this longer TTL, so that they would outlive the values that replace them.
	presenceLongMs = 20_000
	editKeys       = 4 // editable messages of a conversation
)

// messenger does the operations of a messenger's back end in realistic proportions: it sends and resends messages,
// moves read cursors from several devices of a user, pulls new messages, opens conversations, lists inboxes, checks
// membership, edits messages, and refreshes presence.
type messenger struct {
	base
	of    []messengerTenant // the state of each tenant
	drawn int               // operations drawn so far
}

// messengerTenant is one tenant's conversations and users.
type messengerTenant struct {
	name    string
	members []rotating            // a register for each conversation and user
	edits   []rotating            // a log for each conversation
	last    [conversations]uint64 // highest known record number of each conversation
	sent    history.Op            // last append that did not fail
	at      int                   // value of messenger.drawn when sent ended
}

func newMessenger(o Options) Workload {
	names := o.Tenants
	if len(names) == 0 {
		names = []string{o.Tenant}
	}
	w := &messenger{base: newBase("messenger", o, messengerClients*len(names))}
	w.of = make([]messengerTenant, len(names))
	users := w.user(w.clients-1) + 1
	for i, n := range names {
		t := messengerTenant{name: n}
		for c := range conversations {
			t.edits = append(t.edits, rotating{
				name:   fmt.Sprintf("%se/%s", w.prefix, conversation(c)),
				opsMax: o.keyOps(listOps), infosMax: noLimit,
			})
			for u := range users {
				t.members = append(t.members, rotating{
					name:   fmt.Sprintf("%sm/%s/%d", w.prefix, conversation(c), u),
					opsMax: o.keyOps(registerOps), infosMax: registerInfos,
				})
			}
		}
		w.of[i] = t
	}
	return w
}

// tenant returns the tenant of the client at place.
func (w *messenger) tenant(place int) *messengerTenant { return &w.of[place%len(w.of)] }

func (w *messenger) user(place int) int { return place / len(w.of) / devices }

func conversation(c int) string { return fmt.Sprintf("c%d", c) }

func (w *messenger) tenants() (names []string) {
	for i := range w.of {
		names = append(names, w.of[i].name)
	}
	return names
}

// share says how many of 200 operations are of one kind.
type share struct {
	of   int
	draw func(*messenger, *rand.Rand, int, int) history.Op // arguments: place, conversation
}

func shares() []share {
	return []share{
		{40, (*messenger).send},
		{40, (*messenger).advance},
		{50, (*messenger).pull},
		{24, (*messenger).latest},
		{10, (*messenger).inbox},
		{8, (*messenger).scrollBack},
		{16, (*messenger).permitted},
		{6, (*messenger).edit},
		{4, (*messenger).presence},
		{2, (*messenger).join},
	}
}

// Draw implements Workload.
func (w *messenger) Draw(r *rand.Rand, place int) history.Op {
	w.drawn++
	c := min(r.IntN(conversations), r.IntN(conversations))
	n := r.IntN(200)
	for _, s := range shares() {
		if n -= s.of; n < 0 {
			op := s.draw(w, r, place, c)
			op.Tenant = w.tenant(place).name
			return op
		}
	}
	panic("messenger: the shares are less than 200")
}

func (w *messenger) stream(c int) string { return w.prefix + "c/" + conversation(c) }

func (w *messenger) send(r *rand.Rand, place, c int) history.Op {
	t := w.tenant(place)
	if t.sent.Key != "" && w.drawn-t.at <= resendWithin && r.IntN(resendOneIn) == 0 {
		op := w.op(history.Append, t.sent.Key)
		op.Arg, op.With = t.sent.Arg, drawWith(r)
		return op
	}
	op := w.op(history.Append, w.stream(c))
	op.Arg, op.With = w.value(place), drawWith(r)
	return op
}

// cursors returns the key prefix of the cursors of the user to whom the client at place belongs.
func (w *messenger) cursors(place int) string {
	return fmt.Sprintf("%su/%d", w.prefix, w.user(place))
}

func (w *messenger) advance(r *rand.Rand, place, c int) history.Op {
	op := w.op(history.Advance, w.cursors(place)+"/"+conversation(c))
	op.Arg = w.tenant(place).back(r, c, pullRecords)
	return op
}

// back returns a random record number of conversation c, between t.last[c]-most and t.last[c].
func (t *messengerTenant) back(r *rand.Rand, c int, most uint64) string {
	return strconv.FormatUint(t.last[c]-min(t.last[c], r.Uint64N(most+1)), 10)
}

func (w *messenger) pull(r *rand.Rand, place, c int) history.Op {
	op := w.op(history.Pull, w.stream(c))
	op.Arg, op.Limit = w.tenant(place).back(r, c, pullRecords), pullRecords
	return op
}

func (w *messenger) latest(_ *rand.Rand, _, c int) history.Op {
	op := w.op(history.Pull, w.stream(c))
	op.Limit, op.Backward = latestRecords, true
	return op
}

func (w *messenger) scrollBack(r *rand.Rand, place, c int) history.Op {
	op := w.op(history.Pull, w.stream(c))
	t := w.tenant(place)
	op.Arg, op.Limit = t.back(r, c, t.last[c]), pullRecords
	return op
}

func (w *messenger) inbox(_ *rand.Rand, place, _ int) history.Op {
	op := w.op(history.Inbox, w.cursors(place))
	op.Arg = w.prefix + "c/"
	return op
}

func (w *messenger) member(place, c int) *rotating {
	return &w.tenant(place).members[c*w.users()+w.user(place)]
}

// permitted reads the user's membership in conversation c.
func (w *messenger) permitted(_ *rand.Rand, place, c int) history.Op {
	return w.op(history.Read, w.member(place, c).keyForRead())
}

func (w *messenger) join(_ *rand.Rand, place, c int) history.Op {
	op := w.op(history.Write, w.member(place, c).keyForWrite())
	op.Arg = w.value(place)
	return op
}

// edit changes a message and appends to the conversation's change log, or reads both.
func (w *messenger) edit(r *rand.Rand, place, c int) history.Op {
	log := w.tenant(place).edits[c].keyForWrite()
	keys := []string{log + "/log", fmt.Sprintf("%s/%d", log, r.IntN(editKeys))}
	if r.IntN(2) == 0 {
		return w.readTxn(keys)
	}
	op := w.op(history.Txn, "")
	w.values++
	for _, k := range keys {
		m := history.Mop{Part: history.PartAppend, Key: k, Value: strconv.Itoa(w.values)}
		op.Txn = append(op.Txn, m)
	}
	return op
}

func (w *messenger) presence(r *rand.Rand, place, c int) history.Op {
	op := w.op(history.Peek, fmt.Sprintf("%sp/%d", w.prefix, c))
	if r.IntN(2) == 0 {
		op.Kind, op.Arg, op.TTLMs = history.Touch, w.value(place), presenceTTLMs
		if r.IntN(4) == 0 {
			op.TTLMs = presenceLongMs
		}
	}
	return op
}

// users returns the number of users of each tenant.
func (w *messenger) users() int { return len(w.of[0].members) / conversations }

// Ended implements Workload.
func (w *messenger) Ended(op *history.Op) {
	for i := range w.of {
		if w.of[i].name == op.Tenant {
			w.of[i].ended(w, op)
		}
	}
}

func (t *messengerTenant) ended(w *messenger, op *history.Op) {
	switch op.Kind {
	case history.Write:
		for i := range t.members {
			t.members[i].ended(op)
		}
	case history.Append:
		if op.Type != history.Fail {
			t.sent, t.at = *op, w.drawn
		}
	case history.Pull:
		for c := range t.last {
			if op.Type != history.OK || op.Key != w.stream(c) {
				continue
			}
			if n, err := strconv.ParseUint(op.Result, 10, 64); err == nil {
				t.last[c] = max(t.last[c], n)
			}
		}
	}
}

// Final implements Workload.
func (w *messenger) Final() (ops []history.Op) {
	for i := range w.of {
		t := &w.of[i]
		reads := w.reads(history.Read, allKeys(t.members))
		for c := range conversations {
			reads = append(reads, w.op(history.Stream, w.stream(c)))
		}
		for _, log := range allKeys(t.edits) {
			for k := range editKeys {
				reads = append(reads, w.readTxn([]string{log + "/log", fmt.Sprintf("%s/%d", log, k)}))
			}
		}
		for u := range w.users() {
			op := w.op(history.Inbox, fmt.Sprintf("%su/%d", w.prefix, u))
			op.Arg = w.prefix + "c/"
			reads = append(reads, op)
		}
		for j := range reads {
			reads[j].Tenant = t.name
		}
		ops = append(ops, reads...)
	}
	return ops
}
