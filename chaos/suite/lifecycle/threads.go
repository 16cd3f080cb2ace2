package lifecycle

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/vipkv/vipkv/kv/client"
)

// This file has labels, quiet records, threads and the filters of a history.

// marks is what a record has beside its body, in a form that can be compared.
type marks struct {
	root   uint64 // of its thread; 0: none
	labels string // the others, each with a space after it
	quiet  bool
}

func marksOf(labels []string, quiet bool) marks {
	m := marks{quiet: quiet, root: client.Record{Labels: labels}.Root()}
	for _, l := range labels {
		if l != client.ThreadLabel(m.root) {
			m.labels += l + " "
		}
	}
	return m
}

// redacted returns a record after its redaction.
func (r record) redacted(version uint64) record {
	r.body, r.labels, r.state, r.version = "", "", client.RecordRedacted, version
	return r
}

func plainLabels() []string { return []string{"photo", "poll", "pinned"} }

// drawMarks gives a record labels. Most become replies to one of the first records, or to any record up to last.
func (s *sequence) drawMarks(r *client.Record, first, last uint64) {
	r.Labels, r.Quiet = filter(plainLabels(), func(string) bool { return s.oneIn(3) }), !s.oneIn(3)
	if last > 0 && !s.oneIn(4) {
		r.Labels = append(r.Labels, client.ThreadLabel(pick(s, min(max(first, 1)+s.rand.Uint64N(3), last), 1+s.rand.Uint64N(last))))
	}
}

// sendWithOptions sends a message with labels, with an expected number, or on the user's behalf.
func (s *sequence) sendWithOptions() bool {
	t := s.drawActive()
	name, st, user := s.drawMember(t)
	r, o := client.Record{ClientID: s.unique("id"), Body: s.drawValue(), Sender: user}, client.SendOptions{KeepCursor: s.oneIn(3)}
	s.drawMarks(&r, st.floor, st.last)
	o.Notify = s.drawNotify(r)
	want := st.mayWrite(user)
	switch {
	case want != accepted:
	case s.oneIn(12):
		r.Labels, want = []string{client.ThreadLabel(st.last + 1)}, streamConflict
	case s.oneIn(12):
		o.ExpectLastSeq, want = new(st.last+1), streamConflict
	case s.oneIn(4):
		o.ExpectLastSeq = new(st.last)
	}
	s.logf("%v %s as %q, labels %q, quiet %t, keep cursor %t, notify %q", t, name, user, r.Labels, r.Quiet, o.KeepCursor, o.Notify)
	got, err := t.client.Send(s.ctx, name, user, r, o)
	if !s.expect(err, want) {
		return false
	}
	s.remember(t)
	if t.notify(name, r, o, got.Seq); st.keepsCursor(r, o) {
		s.appended(t, client.Append{Stream: name, Records: []client.Record{r}},
			client.Appended{FirstSeq: got.Seq, LastSeq: got.Seq, Epoch: got.Epoch, Version: got.Version})
		s.sent[recordID{name, got.Seq, millis(got.Version)}] = got.Version
		s.settle(t, got.Version)
	} else {
		s.sentBy(t, name, r, got)
	}
	if s.oneIn(4) {
		again, err := t.client.Send(s.ctx, name, user, r, o)
		s.must(err)
		equal(s, "the number and flag of the duplicate", fmt.Sprint(again.Seq, again.Duplicate), fmt.Sprint(got.Seq, true))
	}
	return true
}

// selected reports whether a history returns a record that its member may see.
func selected(r record, o client.HistoryOptions) bool {
	f := o.Filter
	labelled := f.Label == "" || f.Label == client.ThreadLabel(r.root) || strings.Contains(r.labels, f.Label+" ")
	unknown := o.ChangedAfter != 0 && r.state == client.RecordRedacted
	return inBounds(r, o) && (unknown || labelled && (f.Sender == "" || f.Sender == r.sender)) && !(f.HideReplies && r.quiet && r.root != 0)
}

// inBounds reports whether a record has one of the numbers, times and versions that a history asks for.
func inBounds(r record, o client.HistoryOptions) bool {
	at := time.UnixMilli(r.timeMs())
	return r.seq > o.After && (o.Before == 0 || r.seq < o.Before) && r.version > o.ChangedAfter &&
		!at.Before(o.Filter.Since) && (o.Filter.Until.IsZero() || at.Before(o.Filter.Until))
}

// thread counts the replies to a record. Its version is 0 if there never were any.
func (s stream) thread(root uint64) client.Thread {
	t := client.Thread{Root: root}
	for _, r := range filter(s.readable(), func(r record) bool { return r.root == root }) {
		if t.Version = max(t.Version, r.version); r.state != client.RecordRedacted {
			t.Replies, t.LastReplySeq, t.LastReplyTime = t.Replies+1, r.seq, time.UnixMilli(r.timeMs())
		}
	}
	return t
}

func (s *sequence) drawFilter(st stream) (f client.HistoryFilter) {
	some := pick(s, filter(st.records, func(r record) bool { return r.root != 0 })...)
	f.Label = pick(s, "", "", pick(s, plainLabels()...), client.ThreadLabel(max(some.root, 1)))
	f.Sender, f.HideReplies = pick(s, "", "", "", pick(s, users()...)), s.oneIn(3)
	for _, bound := range []*time.Time{&f.Since, &f.Until} {
		if r := pick(s, st.records...); r.seq != 0 && s.oneIn(5) {
			*bound = time.UnixMilli(r.timeMs() + s.rand.Int64N(2))
		}
	}
	return f
}

// filterHistory reads a history with a filter, and with the numbers of replies.
func (s *sequence) filterHistory() bool {
	t := s.drawActive()
	name, st, user := s.drawMember(t)
	o := client.HistoryOptions{After: pick(s, 0, 0, s.rand.Uint64N(st.last+2)), Before: pick(s, 0, 0, s.rand.Uint64N(st.last+3)),
		Reverse: s.oneIn(3), Limit: pick(s, 7, 1000), Replies: true, Filter: s.drawFilter(st)}
	if !o.Reverse && s.oneIn(3) {
		o.ChangedAfter = pick(s, s.marks...)
	}
	s.logf("%v %s as %q, %+v", t, name, user, o)
	m, isMember := st.members[user]
	var got []record
	var roots []uint64
	for next := &o; next != nil; {
		page, err := t.client.HistoryPage(s.ctx, name, user, *next)
		if !isMember {
			return s.expect(err, notMember)
		}
		s.must(err)
		for _, r := range page.Records {
			got = append(got, recordOf(r))
		}
		for _, thread := range page.Threads {
			equal(s, "a thread", thread, st.thread(thread.Root))
			roots = append(roots, thread.Root)
		}
		next = page.Next
	}
	want := filter(st.visible(m), func(r record) bool { return selected(r, o) })
	if o.Reverse {
		slices.Reverse(want)
	}
	equalLists(s, "the filtered history", got, want)
	wanted := filter(st.visible(m), func(root record) bool {
		changed := func(r record) bool { return o.ChangedAfter != 0 && r.root == root.seq && inBounds(r, o) }
		return selected(root, o) && st.thread(root.seq).Version != 0 || slices.ContainsFunc(st.readable(), changed)
	})
	var wantedRoots []uint64
	for _, r := range wanted {
		wantedRoots = append(wantedRoots, r.seq)
	}
	slices.Sort(roots)
	equalLists(s, "the roots of the threads", slices.Compact(roots), wantedRoots)
	return len(roots) > 0
}
