package lifecycle

import (
	"cmp"
	"time"

	"github.com/vipkv/vipkv/kv/client"
)

// This file has Conversations.Import. Its records then meet all other actions.

// timeMs returns the time by which reads by time and retention go.
func (r record) timeMs() int64 { return cmp.Or(r.originalMs, r.appendedMs) }

// importRecords imports history: into a conversation with senders, who need not be members, or into a watched stream. The
// first time is mostly not before the stream's newest one.
func (s *sequence) importRecords() bool {
	t := s.drawActive()
	name, senders := s.drawStream(), []string{""}
	if s.oneIn(2) {
		name, senders = s.drawConversation(), append(users(), "")
	}
	st, _ := t.stream(name)
	now, newest := millis(s.now()), int64(0)
	if readable := st.readable(); len(readable) > 0 {
		newest = readable[len(readable)-1].timeMs()
	}
	at, want := max(newest, now-pick(s, time.Hour, 48*time.Hour).Milliseconds()), accepted
	switch {
	case newest != 0 && s.oneIn(8):
		at, want = newest-1, streamConflict
	case s.oneIn(12):
		at, want = now+time.Hour.Milliseconds(), streamConflict
	}
	a := client.Append{Stream: name}
	for range 1 + s.rand.IntN(3) {
		a.Records = append(a.Records, client.Record{ClientID: s.unique("id"), Body: s.drawValue(), Sender: pick(s, senders...),
			OriginalTime: time.UnixMilli(at)})
		if n := uint64(len(a.Records)); s.oneIn(2) && st.deletedAt == 0 && len(st.records) > 0 {
			s.drawMarks(&a.Records[n-1], st.floor, st.last+n-1)
		}
		at = max(at, min(at+s.rand.Int64N(2000), now))
	}
	s.logf("%v %s: %d records from %d on", t, name, len(a.Records), a.Records[0].OriginalTime.UnixMilli())
	got, err := t.client.Import(s.ctx, name, a.Records, client.AppendOptions{})
	if !s.expect(err, want) {
		return false
	}
	s.appended(t, a, got)
	for seq := got.FirstSeq; seq <= got.LastSeq; seq++ {
		s.sent[recordID{name, seq, millis(got.Version)}] = got.Version
	}
	s.settle(t, got.Version)
	if s.oneIn(4) {
		again, err := t.client.Import(s.ctx, name, a.Records, client.AppendOptions{})
		s.must(err)
		equal(s, "the first number of the duplicate", again.FirstSeq, got.FirstSeq)
	}
	return true
}
