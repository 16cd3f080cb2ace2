package check

import (
	"cmp"
	"math"
	"slices"

	"github.com/vipkv/vipkv/chaos/history"
)

// room holds the facts about one conversation.
type room struct {
	f       *findings
	name    keyID
	members []*membership
	reads   []roomRead

	messages  map[messageID]*message
	ordered   []*message               // in the order of the history
	amends    map[uint64][]*history.Op // the edits and recalls that may have taken effect, by number
	reactions map[uint64][]*history.Op // likewise

	numbered map[uint64]*message
	lasts    series[uint64]             // a record with this number exists from this time on
	ages     map[uint64]*series[uint64] // by number: the record has at least this age from this time on; see ageOf
}

func newRoom(name keyID, f *findings) *room {
	return &room{f: f, name: name, messages: map[messageID]*message{}, amends: map[uint64][]*history.Op{},
		reactions: map[uint64][]*history.Op{}, numbered: map[uint64]*message{}, ages: map[uint64]*series[uint64]{}}
}

type roomRead struct {
	op   *history.Op
	view *history.View
}

type messageID struct{ sender, id string }

// message is a record that may have been appended.
type message struct {
	messageID
	attempts []*history.Op // all have its text as their Arg
	span                   // within which it was stored, if it was
	// seq and version are those of the append, or 0 if no answer has shown them. shownBy has shown seq.
	seq, version uint64
	shownBy      *history.Op
}

// recalledAge is the age of a recalled record, which never changes again.
const recalledAge = math.MaxUint64

// ageOf orders the states of one record.
func ageOf(version uint64, recalled bool) uint64 {
	if recalled {
		return recalledAge
	}
	return version
}

func (r *room) addAttempt(id messageID, o *history.Op) {
	m := r.messages[id]
	if m == nil {
		m = &message{messageID: id, span: spanOf(o)}
		r.messages[id], r.ordered = m, append(r.ordered, m)
	}
	m.attempts, m.from, m.to = append(m.attempts, o), min(m.from, o.Invoke), min(m.to, spanOf(o).to)
}

func (r *room) check() {
	r.learn()
	for _, read := range r.reads {
		r.checkComplete(read.op, read.view)
	}
	for _, member := range r.members {
		for _, m := range r.ordered {
			if m.sender != member.user {
				continue
			}
			// A message that no answer has shown may be stored under any number.
			member.requests = append(member.requests, cursorFact{m.span, cmp.Or(m.seq, math.MaxUint64)})
			if m.seq != 0 {
				member.sends = append(member.sends, cursorFact{m.span, m.seq})
				member.sightings = append(member.sightings, sighting{span: m.span, member: true, at: m.version})
			}
		}
		member.check()
	}
}

// learn collects what the answers show about the records, and checks that they agree.
func (r *room) learn() {
	for _, m := range r.ordered {
		for _, o := range m.attempts {
			if o.Type == history.OK {
				m.version = cmp.Or(m.version, o.Version)
				r.learnNumber(m, o.Seq, o)
			}
		}
	}
	for seq, amends := range r.amends {
		for _, o := range amends {
			if o.Type == history.OK {
				getOrCreate(r.ages, seq).add(o.Return, ageOf(o.Version, o.Kind == history.Recall), o)
			}
		}
	}
	for _, read := range r.reads {
		r.lasts.add(read.op.Return, read.view.Last, read.op)
		for _, record := range read.view.Messages {
			r.learnRecord(record, read.op)
		}
	}
	r.lasts.runningMax()
	for _, ages := range r.ages {
		ages.runningMax()
	}
}

func (r *room) learnNumber(m *message, seq uint64, o *history.Op) {
	switch other := r.numbered[seq]; {
	case m.seq != 0 && m.seq != seq:
		r.f.report("duplicate-record", evidence(m.shownBy, o), "%s: message %s of %q is record %d and record %d", r.name, m.id, m.sender, m.seq, seq)
	case other != nil && other != m:
		r.f.report("diverging-reads", evidence(other.shownBy, o), "%s: record %d is message %s of %q and message %s of %q",
			r.name, seq, other.id, other.sender, m.id, m.sender)
	default:
		r.numbered[seq], m.seq, m.shownBy, m.to = m, seq, cmp.Or(m.shownBy, o), min(m.to, o.Return)
		r.lasts.add(o.Return, seq, o)
	}
}

// learnRecord checks a record that o has read.
func (r *room) learnRecord(record history.Message, o *history.Op) {
	m := r.messages[messageID{record.Sender, record.ID}]
	if m == nil || m.from > o.Return {
		r.f.report("phantom-record", evidence(o), "%s: record %d is message %s of %q, which was not sent or was refused",
			r.name, record.Seq, record.ID, record.Sender)
		return
	}
	r.learnNumber(m, record.Seq, o)
	getOrCreate(r.ages, record.Seq).add(o.Return, ageOf(record.Version, record.Recalled), o)
	wrote := func(amend *history.Op) bool {
		return amend.Invoke <= o.Return && record.Recalled == (amend.Kind == history.Recall) && amend.Arg == record.Text &&
			cmp.Or(amend.Version, record.Version) == record.Version
	}
	if !record.Recalled && record.Text == m.op.Arg && cmp.Or(m.version, record.Version) == record.Version {
		m.version = record.Version
	} else if !slices.ContainsFunc(r.amends[record.Seq], wrote) {
		r.f.report("wrong-text", evidence(m.op, o), "%s: nobody wrote %+v", r.name, record)
	}
}

// checkComplete checks that a view has all that was known before its operation began.
func (r *room) checkComplete(o *history.Op, v *history.View) {
	last := v.Last
	if o.Kind == history.Log || o.Kind == history.Sync {
		for i, record := range v.Messages {
			if want := v.First + uint64(i); record.Seq != want {
				r.f.report("hole", evidence(o), "%s: got record %d, want %d", r.name, record.Seq, want)
				return
			}
		}
		last = min(last, v.First-1+uint64(len(v.Messages)))
	}
	for _, record := range v.Messages {
		if o.Kind == history.Sync && o.With == history.PartRead {
			r.checkReactions(o, record)
		}
		if age, by := getOrCreate(r.ages, record.Seq).before(o.Invoke); ageOf(record.Version, record.Recalled) < age {
			r.f.report("stale-record", evidence(by, o), "%s: %+v is out of date", r.name, record)
		}
	}
	if known, by := r.lasts.before(o.Invoke); last < known {
		r.f.report("lost-record", evidence(by, o), "%s ends with record %d, but record %d was known", r.name, last, known)
	}
}
