package check

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/vipkv/vipkv/chaos/history"
)

// NewMessenger checks the operations of a messaging application (see history.Advance, history.Pull and history.Inbox).
// A partial read of a stream must skip no record number, and must include all acknowledged records in its span. A
// record must have the same number in all reads. A cursor never decreases, and never exceeds the greatest value that a
// client has requested. An inbox shows every cursor, and no cursor is past the head of its stream. The head is the
// number of the stream's last record.
//
// Anomalies: hole, lost-record, stale-read, wrong-number, diverging-reads, phantom-record, refused-record,
// future-record; cursor-went-back, phantom-cursor; negative-unread, phantom-head; malformed.
func NewMessenger() Checker {
	return checker{"messenger", func(ops []history.Op, f *findings) {
		m := messenger{f: f, streams: map[keyID]*streamFacts{}, cursors: map[keyID]*cursor{}}
		m.gather(ops)
		for o := range succeeded(ops) {
			m.judge(o)
		}
		for _, name := range sortedKeys(m.streams) {
			m.streams[name].heads.forEachDrop(func(from, to point[uint64]) {
				f.report("stale-read", evidence(from.op, to.op),
					"Stream %s: a read reports %d records, and a later one %d", name, from.value, to.value)
			})
		}
	}}
}

type messenger struct {
	f       *findings
	streams map[keyID]*streamFacts
	cursors map[keyID]*cursor
}

// streamFacts holds the appends to one stream, and the results of the reads that were checked so far.
type streamFacts struct {
	*elements
	starts []int64                // sorted start times of appends that may have taken effect
	readBy map[uint64]*history.Op // a read that returned each record number
	ids    map[uint64]string      // the record id that the read in readBy returned
	heads  series[uint64]         // the heads that reads reported, by the time of the response
}

// cursor holds the values of one cursor that clients requested and received.
type cursor struct {
	received  series[uint64] // values that clients received, by the time of the response
	requested series[uint64] // values that clients requested, by the time of the request
}

// gather collects all appends and cursor values, so that judge can compare each operation with them.
func (m *messenger) gather(ops []history.Op) {
	for i := range ops {
		if ops[i].Kind == history.Advance {
			m.gatherCursor(&ops[i])
		}
	}
	for name, appends := range groupByKey(ops, &findings{}, history.Append) {
		facts := m.stream(name)
		facts.elements = newElements(appends, history.Append)
		for _, e := range facts.all {
			if !e.failed {
				facts.starts = append(facts.starts, e.first.Invoke)
			}
		}
		slices.Sort(facts.starts)
	}
	for _, c := range m.cursors {
		c.received.runningMax()
		c.requested.runningMax()
	}
}

func (m *messenger) gatherCursor(o *history.Op) {
	c := getOrCreate(m.cursors, keyOf(o))
	asked, err := strconv.ParseUint(o.Arg, 10, 64)
	if err != nil {
		m.f.report("malformed", evidence(o), "The requested cursor is not a number")
		return
	}
	if o.Type != history.Fail {
		c.requested.add(o.Invoke, asked, o)
	}
	if got, err := strconv.ParseUint(o.Result, 10, 64); o.Type == history.OK && err == nil {
		c.received.add(o.Return, got, o)
	}
}

func (m *messenger) stream(name keyID) *streamFacts {
	if m.streams[name] == nil {
		m.streams[name] = &streamFacts{
			elements: newElements(nil, history.Append),
			readBy:   map[uint64]*history.Op{},
			ids:      map[uint64]string{},
		}
	}
	return m.streams[name]
}

func (m *messenger) judge(o *history.Op) {
	switch o.Kind {
	case history.Pull:
		m.f.countOp(o)
		m.checkPull(o)
	case history.Advance:
		m.f.countOp(o)
		was, err1 := strconv.ParseUint(o.Expect, 10, 64)
		got, err2 := strconv.ParseUint(o.Result, 10, 64)
		if err1 != nil || err2 != nil {
			m.f.report("malformed", evidence(o), "A cursor is not a number")
			return
		}
		m.checkCursor(keyOf(o), was, o)
		m.checkCursor(keyOf(o), got, o)
		if asked, _ := strconv.ParseUint(o.Arg, 10, 64); got < asked {
			m.f.report("cursor-went-back", evidence(o), "The cursor is less than the value just requested")
		}
	case history.Inbox:
		m.f.countOp(o)
		m.checkInbox(o)
	}
}

// checkPull checks a partial read of a stream.
func (m *messenger) checkPull(o *history.Op) {
	name := keyOf(o)
	facts := m.stream(name)
	head, err := strconv.ParseUint(o.Result, 10, 64)
	if err != nil {
		m.f.report("malformed", evidence(o), "The stream's last record number cannot be parsed")
		return
	}
	after, _ := strconv.ParseUint(o.Arg, 10, 64)
	next := after + 1 // the record number that must come next
	if o.Backward {
		next = head
	}
	for _, text := range o.List {
		e, err := history.ParseEntry(text)
		if err != nil {
			m.f.report("malformed", evidence(o), "%v", err)
			return
		}
		if e.Number != next {
			m.f.report("hole", evidence(o), "Stream %s: got record %d, want %d", name, e.Number, next)
			return
		}
		m.checkRecord(name, facts, e, o)
		if o.Backward {
			next--
		} else {
			next++
		}
	}
	m.checkHead(name, facts, head, o)
	newest, by := facts.numbers.before(o.Invoke)
	remaining := !o.Backward && next <= newest || o.Backward && next > 0 // record next must exist
	if head < newest || remaining && len(o.List) < o.Limit {
		m.f.report("lost-record", evidence(by, o),
			"Stream %s: a read ends before the acknowledged record %d", name, newest)
	}
}

// checkHead checks the head that the read o reported. It must not exceed the number of records whose appends had begun
// by the time o ended.
func (m *messenger) checkHead(name keyID, facts *streamFacts, head uint64, o *history.Op) {
	facts.heads.add(o.Return, head, o)
	begun, _ := slices.BinarySearch(facts.starts, o.Return+1)
	if head > uint64(begun) {
		m.f.report("phantom-head", evidence(o),
			"Stream %s has %d records, but at most %d were appended", name, head, begun)
	}
}

// checkRecord checks a record that the read o returned: the record must have been appended, and its number must agree
// with its acknowledgement and with other reads.
func (m *messenger) checkRecord(name keyID, facts *streamFacts, e history.Entry, o *history.Op) {
	if !facts.checkPresent(name, o, e, m.f) {
		return
	}
	if first := facts.readBy[e.Number]; first != nil && facts.ids[e.Number] != e.ID {
		m.f.report("diverging-reads", evidence(first, o),
			"Stream %s: record %d is %s in one read and %s in another", name, e.Number,
			facts.ids[e.Number], e.ID)
		return
	}
	facts.readBy[e.Number], facts.ids[e.Number] = o, e.ID
}

// checkCursor checks got, the value of a cursor that the operation o received. got is 0 if the cursor does not exist.
func (m *messenger) checkCursor(name keyID, got uint64, o *history.Op) {
	c := cmp.Or(m.cursors[name], &cursor{})
	if least, by := c.received.before(o.Invoke); got < least {
		m.f.report("cursor-went-back", evidence(by, o),
			"Cursor %s went back from %d to %d", name, least, got)
	}
	if most, by := c.requested.before(o.Return + 1); got > most {
		m.f.report("phantom-cursor", evidence(by, o),
			"Cursor %s is %d, but no client requested more than %d", name, got, most)
	}
}

func (m *messenger) checkInbox(o *history.Op) {
	shown := map[keyID]bool{}
	for _, text := range o.List {
		u, err := history.ParseUnread(text)
		if err != nil {
			m.f.report("malformed", evidence(o), "%v", err)
			return
		}
		name := keyID{o.Tenant, o.Key + "/" + u.Name}
		shown[name] = true
		m.checkCursor(name, u.Cursor, o)
		stream := keyID{o.Tenant, o.Arg + u.Name}
		facts := m.stream(stream)
		if newest, by := facts.numbers.before(o.Invoke); u.Last < newest {
			m.f.report("lost-record", evidence(by, o),
				"Stream %s: in an inbox, the stream ends before the acknowledged record %d", stream, newest)
		}
		m.checkHead(stream, facts, u.Last, o)
		if u.Last < u.Cursor {
			m.f.report("negative-unread", evidence(o),
				"Stream %s: the cursor is at %d, but there are only %d records", stream, u.Cursor, u.Last)
		}
	}
	for _, name := range sortedKeys(m.cursors) {
		if name.tenant == o.Tenant && strings.HasPrefix(name.key, o.Key+"/") && !shown[name] {
			m.checkCursor(name, 0, o) // a cursor that the inbox lacks counts as 0
		}
	}
}
