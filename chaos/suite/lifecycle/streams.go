package lifecycle

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/vipkv/vipkv/kv/client"
)

const (
	streamsPrefix = "s/"
	streamCount   = 4
	// longAppend is enough records for a split within their stream.
	longAppend = 140
)

func streamName(i int) string { return fmt.Sprint(streamsPrefix, i) }

func (s *sequence) drawStream() string { return streamName(s.rand.IntN(streamCount)) }

// drawExisting draws the name of a stream that mostly exists.
func (s *sequence) drawExisting(t *tenant) string {
	if names := t.streamNames(); len(names) > 0 && !s.oneIn(10) {
		return pick(s, names...)
	}
	return s.drawStream()
}

// drawAppends draws appends to up to n different streams, at least one. Their conditions mostly hold.
func (s *sequence) drawAppends(t *tenant, n int) (appends []client.Append) {
	for _, i := range s.rand.Perm(streamCount)[:1+s.rand.IntN(n)] {
		a, count, withIDs := client.Append{Stream: streamName(i)}, 1+s.rand.IntN(3), s.oneIn(2)
		if s.oneIn(60) {
			count = longAppend
		}
		for range count {
			r := client.Record{Body: s.drawValue()}
			if withIDs {
				r.ClientID = s.unique("id")
				s.dateID(&r)
			}
			a.Records = append(a.Records, r)
		}
		seen, exists := pick(s, t.state, t.state, t.at(pick(s, s.marks...))).stream(a.Stream)
		if s.oneIn(6) {
			a.ExpectLastSeq = &seen.last
		}
		if exists && s.oneIn(6) {
			a.ExpectEpoch = []byte(seen.epoch)
		}
		appends = append(appends, a)
	}
	return appends
}

// appended judges the answer to an append, and adds the records to the model.
func (s *sequence) appended(t *tenant, a client.Append, got client.Appended) {
	if allowed := t.firstSeqs(a.Stream, got.Version); !slices.Contains(allowed, got.FirstSeq) {
		s.failf("the first new record of %s has the number %d, want one of %v", a.Stream, got.FirstSeq, allowed)
	}
	equal(s, "the last number", got.LastSeq, got.FirstSeq+uint64(len(a.Records))-1)
	if before, exists := t.stream(a.Stream); exists {
		equal(s, "the epoch", string(got.Epoch), before.epoch)
	} else if slices.ContainsFunc(t.past, func(e period) bool { return e.streams[a.Stream].epoch == string(got.Epoch) }) {
		s.failf("the new stream %s has the epoch of an earlier one", a.Stream)
	}
	t.append(a, got)
}

func (s *sequence) append() bool {
	t := s.drawActive()
	a := s.drawAppends(t, 1)[0]
	o := client.AppendOptions{ExpectLastSeq: a.ExpectLastSeq, ExpectEpoch: a.ExpectEpoch}
	if a.Records[0].ClientID != "" && s.oneIn(2) {
		o.Remember = 24 * time.Hour
	}
	var got client.Appended
	ok := s.write(t, client.Transaction{Appends: []client.Append{a}}, func() (_ client.Written, err error) {
		got, err = t.client.Append(s.ctx, a.Stream, a.Records, o)
		return client.Written{Version: got.Version, Appended: []client.Appended{got}}, err
	})
	if ok && a.Records[0].ClientID != "" {
		s.messages = append(s.messages, message{t, a, o.Remember, got})
	}
	return ok
}

// appendTo appends records without a condition, for an action that needs some.
func (s *sequence) appendTo(t *tenant, name string, count int) {
	tx := client.Transaction{Appends: []client.Append{{Stream: name}}}
	for range count {
		tx.Appends[0].Records = append(tx.Appends[0].Records, client.Record{Body: s.drawValue()})
	}
	s.write(t, tx, func() (client.Written, error) { return t.client.Commit(s.ctx, tx) })
}

func (s *sequence) batchAppend() bool {
	t := s.drawActive()
	appends := s.drawAppends(t, streamCount)
	s.logf("%v %s", t, describe(client.Transaction{Appends: appends}))
	outcomes, err := t.client.BatchAppend(s.ctx, appends, client.BatchAppendOptions{})
	if err == nil {
		s.remember(t)
	}
	var done []int
	for i, o := range outcomes {
		if s.expect(o.Err, t.outcomes(client.Transaction{Appends: appends[i : i+1]}, 0)...) {
			done = append(done, i)
		}
	}
	slices.SortFunc(done, func(a, b int) int { return cmp.Compare(outcomes[a].Version, outcomes[b].Version) })
	for _, i := range done {
		s.appended(t, appends[i], outcomes[i].Appended)
		s.settle(t, outcomes[i].Version)
	}
	return len(done) > 0
}

// drawRecord draws a record of a stream: mostly a readable one, otherwise a truncated one. Its number is 0 if there is none.
func (s *sequence) drawRecord(t *tenant) (name string, r record) {
	name = s.drawExisting(t)
	st, _ := t.stream(name)
	if s.oneIn(6) {
		return name, pick(s, st.records...)
	}
	readable := st.readable()
	return name, pick(s, pick(s, readable[:min(3, len(readable))]...), pick(s, readable...)) // some are drawn often
}

func (s *sequence) edit() bool {
	t := s.drawActive()
	name, r := s.drawRecord(t)
	if r.seq == 0 {
		return false
	}
	sent, want := client.Record{Seq: r.seq, Body: s.drawValue(), Version: r.version}, accepted
	if s.oneIn(6) {
		sent.Version, want = r.version-1, conditionFailed
	}
	if r.seq < t.streams[name].floor {
		want = belowFloor
	} else if r.state == client.RecordRedacted {
		want = streamConflict
	}
	s.logf("%v %s record %d = %.12s", t, name, r.seq, sent.Body)
	version, err := t.client.Replace(s.ctx, name, sent)
	if !s.expect(err, want) {
		return false
	}
	s.remember(t)
	r.body, r.state, r.version = string(sent.Body), client.RecordReplaced, version
	t.amend(name, r)
	s.settle(t, version)
	return true
}

func (s *sequence) redact() bool {
	t := s.drawActive()
	name, r := s.drawRecord(t)
	if r.seq == 0 {
		return false
	}
	s.logf("%v %s record %d", t, name, r.seq)
	version, err := t.client.Redact(s.ctx, name, r.seq)
	if r.seq < t.streams[name].floor { // the call is refused, but removes the body from the stream's past
		t.redactions[r.id(name)] = cmp.Or(t.redactions[r.id(name)], s.now())
		return s.expect(err, belowFloor)
	}
	s.must(err)
	if r.state == client.RecordRedacted {
		equal(s, "the version of a repeated redaction", version, r.version)
		return false
	}
	r = r.redacted(version)
	t.amend(name, r)
	s.settle(t, version)
	return true
}

func (s *sequence) truncate() bool {
	t := s.drawActive()
	name := s.drawExisting(t)
	st, exists := t.stream(name)
	if !exists {
		return false
	}
	before := pick(s, 1, st.floor+1, 1+s.rand.Uint64N(st.last), st.last, st.last+1, st.last+2)
	s.logf("%v %s before %d", t, name, before)
	floor, err := t.client.Truncate(s.ctx, name, before)
	if before > st.last+1 {
		return s.expect(err, streamConflict)
	}
	s.must(err)
	equal(s, "the floor", floor, max(before, st.floor))
	after := s.now()
	t.truncate(name, floor, after)
	t.settle(after)
	return floor > st.floor
}

func (s *sequence) deleteStream() bool {
	t := s.drawActive()
	name := s.drawExisting(t)
	st, exists := t.stream(name)
	seen, _ := pick(s, t.state, t.state, t.at(pick(s, s.marks...))).stream(name)
	epoch, want := pick(s, "", seen.epoch), accepted
	if !exists {
		want = notFound
	} else if epoch != "" && epoch != st.epoch || st.memberCount > 0 {
		want = streamConflict
	}
	s.logf("%v %s, epoch %x", t, name, epoch)
	version, err := t.client.DeleteStream(s.ctx, name, []byte(epoch))
	if want != streamConflict {
		s.remember(t) // also if the stream was missing: a retry must not hit one that is made later
	}
	if !s.expect(err, want) {
		return false
	}
	t.deleteStream(name, version)
	s.settle(t, version)
	return true
}

func (s *sequence) readStream() bool {
	t := s.drawActive()
	name := s.drawExisting(t)
	st, _ := t.stream(name)
	o := client.ReadOptions{After: pick(s, 0, s.rand.Uint64N(st.last+2)), Before: pick(s, 0, s.rand.Uint64N(st.last+3)),
		Reverse: s.oneIn(3), Limit: pick(s, 1, 5, 1000)}
	s.judgeLatest(t, name)
	return s.judgePage(t, name, o)
}

// judgeLatest reads a stream's latest page. The leader then caches it, so later reads and changes meet that cache.
func (s *sequence) judgeLatest(t *tenant, name string) {
	s.judgePage(t, name, client.ReadOptions{Reverse: true, Limit: 7})
}

// judgePage reads a page, and compares it with the model. It returns false if the page is empty.
func (s *sequence) judgePage(t *tenant, name string, o client.ReadOptions) bool {
	st, _ := t.stream(name)
	s.logf("%v %s after %d, before %d, reverse %t, limit %d", t, name, o.After, o.Before, o.Reverse, o.Limit)
	page, err := t.client.Read(s.ctx, name, o)
	if !o.Reverse && o.After > 0 && o.After+1 < st.floor {
		return s.expect(err, belowFloor)
	}
	s.must(err)
	want := filter(st.readable(), func(r record) bool { return r.seq > o.After && (o.Before == 0 || r.seq < o.Before) })
	if o.Reverse {
		slices.Reverse(want)
	}
	var got []record
	for _, r := range page.Records {
		got = append(got, recordOf(r))
	}
	equalLists(s, "the page", got, want[:min(len(want), o.Limit)])
	equal(s, "the head", headOf(page.Head), st.head)
	if len(want) > o.Limit && !page.More {
		s.failf("the page does not say that there are more records")
	}
	return len(want) > 0
}

func (s *sequence) seek() bool {
	t := s.drawActive()
	name, ms := s.drawExisting(t), millis(pick(s, s.marks...))-pick(s, 0, 0, 2*time.Hour.Milliseconds())
	s.logf("%v %s at %d", t, name, ms)
	seq, h, err := t.client.Seek(s.ctx, name, time.UnixMilli(ms))
	s.must(err)
	st, exists := t.stream(name)
	older := filter(st.readable(), func(r record) bool { return r.timeMs() < ms })
	equal(s, "the number", seq, st.floor+uint64(len(older)))
	equal(s, "the head", headOf(h), st.head)
	return exists
}

// readHeads asks for the heads of all streams, in each of the three ways.
func (s *sequence) readHeads() bool {
	t := s.drawActive()
	s.logf("%v", t)
	var names []string
	for _, i := range s.rand.Perm(streamCount) {
		names = append(names, streamName(i))
	}
	heads, err := t.client.Heads(s.ctx, names)
	s.must(err)
	lasts, err := t.client.LastRecords(s.ctx, names)
	s.must(err)
	for i, name := range names {
		st, exists := t.stream(name)
		single, err := t.client.Head(s.ctx, name)
		s.must(err)
		for _, h := range []client.Head{single, heads[i], lasts[i].Head} {
			equal(s, "the existence of "+name, h.Exists, exists)
			equal(s, "the head of "+name, headOf(h), st.head)
		}
		var got []record
		if r := lasts[i].Record; r != nil {
			got = []record{recordOf(*r)}
		}
		equalLists(s, "the last record of "+name, got, st.readable()[max(len(st.readable())-1, 0):])
	}
	return len(t.streamNames()) > 0
}
