package lifecycle

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/vipkv/vipkv/kv/client"
)

// This file has the reads of the service Conversations, and the devices that sync with them.

const devicesMax = 8

func (s *sequence) listMembers() bool {
	t := s.drawActive()
	name, st, user := s.drawMember(t)
	o := &client.MembersOptions{User: pick(s, "", user), Limit: pick(s, 1, 100)}
	s.logf("%v %s as %q, limit %d", t, name, o.User, o.Limit)
	var got, want []string
	for o != nil {
		page, err := t.client.MembersPage(s.ctx, name, *o)
		if _, ok := st.members[o.User]; !ok && o.User != "" {
			return s.expect(err, notMember)
		}
		s.must(err)
		equal(s, "the head", headOf(page.Head), st.head)
		for _, m := range page.Members {
			got = append(got, memberLine(name, m.User, ownMemberOf(m, page.Head)))
		}
		o = page.Next
	}
	for _, user := range st.users() {
		want = append(want, memberLine(name, user, st.members[user]))
	}
	equalLists(s, "the members", got, want)
	return len(want) > 0
}

func (s *sequence) readHistory() bool {
	t := s.drawActive()
	name, st, user := s.drawMember(t)
	o := client.HistoryOptions{After: pick(s, 0, s.rand.Uint64N(st.last+2)), Before: pick(s, 0, s.rand.Uint64N(st.last+3)),
		Reverse: s.oneIn(3), Limit: pick(s, 7, 1000)}
	if !o.Reverse && s.oneIn(2) {
		o.ChangedAfter = pick(s, s.marks...)
	}
	s.judgeLatest(t, name)
	s.logf("%v %s as %q, %+v", t, name, user, o)
	m, isMember := st.members[user]
	var got []record
	for next := &o; next != nil; {
		page, err := t.client.HistoryPage(s.ctx, name, user, *next)
		if !isMember {
			return s.expect(err, notMember)
		}
		s.must(err)
		equal(s, "the head", headOf(page.Head), st.head)
		equal(s, "the member", ownMemberOf(page.Member, page.Head), st.asOwner(m))
		for _, r := range page.Records {
			got = append(got, recordOf(r))
		}
		next = page.Next
	}
	want := filter(st.visible(m), func(r record) bool {
		return r.seq > o.After && (o.Before == 0 || r.seq < o.Before) && r.version > o.ChangedAfter
	})
	if o.Reverse {
		slices.Reverse(want)
	}
	equalLists(s, "the history", got, want)
	return len(want) > 0
}

func (s *sequence) readInbox() bool {
	t, user := s.drawActive(), pick(s, users()...)
	o := client.InboxOptions{Limit: pick(s, 1, 100), LastRecords: s.oneIn(2)}
	s.logf("%v %q, limit %d, last records %t", t, user, o.Limit, o.LastRecords)
	s.judgeInbox(t, user, o)
	return len(t.conversationsOf(user)) > 0
}

// judgeInbox lists a user's inbox, without badges and with them, and compares it with the model.
func (s *sequence) judgeInbox(t *tenant, user string, o client.InboxOptions) {
	for _, o.Badges = range []bool{false, true} {
		s.judgeListing(t, user, o)
	}
}

func (s *sequence) judgeListing(t *tenant, user string, o client.InboxOptions) {
	line := func(name string, h head, m member, unread uint64, last []record, b badge) string {
		return fmt.Sprintf("%s: %v; %+v; %d unread; %v; %v", name, h, m, unread, last, b)
	}
	names, unread, badges := t.conversationsOf(user), uint64(0), badge{}
	var listed []client.Conversation
	var got, want []string
	for _, name := range names {
		st := t.streams[name]
		m := st.members[user]
		var last []record
		if visible := st.visible(m); o.LastRecords && !m.own.hides(st.last) {
			last = visible[max(len(visible)-1, 0):]
		}
		b := st.badge(m, o.Badges)
		want, unread = append(want, line(name, st.head, st.asOwner(m), st.unread(m), last, b)), unread+st.unread(m)
		if badges.mentions, badges.replies = badges.mentions+b.mentions, badges.replies+b.replies; !m.own.clone().muted {
			badges.count += b.count
		}
	}
	for next := &o; next != nil; {
		page, err := t.client.InboxPage(s.ctx, user, *next)
		s.must(err)
		equal(s, "the totals of the inbox", fmt.Sprint(page.Total, page.TotalUnread, page.TotalBadge, page.TotalMentions, page.TotalReplies),
			fmt.Sprint(len(names), unread, badges.count, badges.mentions, badges.replies))
		listed = append(listed, page.Conversations...)
		for _, c := range page.Conversations {
			var last []record
			if c.LastRecord != nil {
				last = []record{recordOf(*c.LastRecord)}
			}
			got = append(got, line(c.Stream, headOf(c.Head), ownMemberOf(c.Member, c.Head), c.Unread, last, badgeOf(c.Badge)))
		}
		next = page.Next
	}
	slices.Sort(got)
	slices.Sort(want)
	equalLists(s, fmt.Sprintf("the inbox of %q in %v", user, t), got, want)
	s.judgeOrder(t, listed)
}

// device is a user's copy of the conversations, which only Inbox and History keep up to date (client.Client.Sync).
type device struct {
	client *client.Client // the program's credential, which follows a replacement
	user   string
	sleepy bool // it syncs only after pauseDevices
	state  client.SyncState
	copies map[string]*conversationCopy
	synced uint64 // 0: never

	annotated bool // it asks for annotations
}

// wantsBadges is true for most devices, with or without annotations.
func (d *device) wantsBadges() bool { return d.user != users()[1] }

type conversationCopy struct {
	summary string
	badge   badge
	records map[uint64]record

	title       client.Annotation
	annotations map[uint64][]client.Annotation
}

// summary describes what a device shows of a conversation besides its records.
func summary(name string, h head, m member, unread uint64) string {
	return fmt.Sprintf("%s: records %d to %d of epoch %x, %d members; %+v; %d unread", name, h.floor, h.last, h.epoch, h.memberCount, m, unread)
}

// syncDevices brings some devices up to date, and may add one.
func (s *sequence) syncDevices() (updated bool) {
	s.devices = filter(s.devices, func(d *device) bool {
		return slices.ContainsFunc(s.inPhase(active, suspended), func(t *tenant) bool { return t.client == d.client })
	})
	if len(s.devices) < devicesMax {
		s.devices = append(s.devices, &device{client: s.drawActive().client, user: pick(s, users()...), sleepy: len(s.devices)%2 == 1,
			copies: map[string]*conversationCopy{}, annotated: s.oneIn(2)})
	}
	for _, d := range s.devices {
		if t := s.serving(d); t != nil && (d.synced == 0 || !d.sleepy && !s.oneIn(3)) {
			updated = s.sync(d, t) || updated
		}
	}
	return updated
}

// pauseDevices keeps all devices offline during some writes, and until the history has passed. It takes effect if some past
// was collected, and a device then had something to learn.
func (s *sequence) pauseDevices() bool {
	s.syncDevices()
	for range 12 {
		time.Sleep(2 * time.Millisecond) // as between steps
		pick(s, s.setMembers, s.send, s.send, s.amend, s.amend, s.annotate, s.annotate, s.markRead, s.truncate, s.eraseUser,
			s.sendWithOptions, s.setState, s.markThreadRead)()
	}
	collected := s.collectGarbage()
	return s.syncAll() && collected
}

// syncAll brings all devices up to date, and reports whether one had something to learn.
func (s *sequence) syncAll() (updated bool) {
	for _, d := range s.devices {
		if t := s.serving(d); t != nil {
			updated = s.sync(d, t) || updated
		}
	}
	return updated
}

// serving returns the active tenant that a device reaches, or nil.
func (s *sequence) serving(d *device) *tenant {
	return pick(s, filter(s.inPhase(active), func(t *tenant) bool { return t.client == d.client })...)
}

// sync applies a device's updates. It must then have exactly what its user may see.
func (s *sequence) sync(d *device, t *tenant) (updated bool) {
	s.logf("%v %q, last at %d", t, d.user, d.synced)
	o := client.SyncOptions{Wait: pick(s, 0, 0, 50*time.Millisecond), Annotations: d.annotated, Badges: d.wantsBadges()}
	for u, err := range d.client.Sync(s.ctx, d.user, &d.state, o) {
		s.must(err)
		d.apply(u)
		updated = true
	}
	d.synced = s.now()
	var got, want []string
	for _, name := range slices.Sorted(maps.Keys(d.copies)) {
		c := d.copies[name]
		got = append(got, c.summary, withinReach(t.streams[name].members[d.user], c.badge).String())
		for _, seq := range slices.Sorted(maps.Keys(c.records)) {
			got = append(got, fmt.Sprint(name, ": ", c.records[seq]))
		}
	}
	for _, name := range t.conversationsOf(d.user) {
		st := t.streams[name]
		m := st.members[d.user]
		want = append(want, summary(name, st.head, st.asOwner(m), st.unread(m)), st.badge(m, d.wantsBadges()).String())
		for _, r := range st.visible(m) {
			want = append(want, fmt.Sprint(name, ": ", r))
		}
	}
	equalLists(s, fmt.Sprintf("the device of %q in %v", d.user, t), got, want)
	s.judgeAnnotations(d, t)
	return updated
}

// apply follows the rules in the comment of client.Update.
func (d *device) apply(u client.Update) {
	if u.Left {
		delete(d.copies, u.Stream)
		return
	}
	if u.Reset {
		d.copies[u.Stream] = &conversationCopy{records: map[uint64]record{}, annotations: map[uint64][]client.Annotation{}}
	}
	c := d.copies[u.Stream]
	c.title, c.badge = u.Annotation, badgeOf(u.Badge)
	u.ApplyAnnotations(c.annotations)
	c.summary = summary(u.Stream, headOf(u.Head), ownMemberOf(u.Member, u.Head), u.Unread)
	maps.DeleteFunc(c.records, func(seq uint64, _ record) bool { return seq < u.Head.FloorSeq || u.Member.State.Hides(seq) })
	for _, r := range u.Records {
		c.records[r.Seq] = recordOf(r)
	}
}
