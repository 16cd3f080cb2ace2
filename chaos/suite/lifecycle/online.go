package lifecycle

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc/metadata"

	"github.com/vipkv/vipkv/kv/client"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// This file has the users who are online: the watches of their inboxes, and the loops of FollowInbox.

// deliveryTime is longer than any change needs to reach a watch.
const deliveryTime = 5 * time.Second

// converse makes some writes to conversations, and splits and merges their ranges. It then waits for their delivery.
func (s *sequence) converse() {
	for range 20 {
		time.Sleep(2 * time.Millisecond) // as between steps
		pick(s, s.setMembers, s.setMembers, s.setMembers, s.send, s.send, s.send, s.send, s.amend, s.amend, s.markRead, s.truncate,
			s.annotate, s.annotate, s.annotate, s.sendWithOptions, s.sendWithOptions, s.setState, s.setState, s.markThreadRead,
			pick(s, s.splitConversation, s.merge))()
	}
	time.Sleep(deliveryTime)
}

// delivery is a record or a membership, as the watch of an inbox gets it.
type delivery struct {
	stream  string
	version uint64
	kind    client.ChangeKind
	seq     uint64 // of a record; of a member the first one, and 0 for a removal
}

// watchInboxes watches the inboxes of all users on one call, without the SDK, whose catch-up could hide a fault. Each user
// must get exactly the records of the time in which the user was a member.
func (s *sequence) watchInboxes() (delivered bool) {
	t := s.drawActive()
	s.logf("%v", t)
	_, err := t.client.InboxPage(s.ctx, "ada", client.InboxOptions{})
	s.must(err)
	via := s.wire.lastExchange()
	ctx, cancel := context.WithTimeout(metadata.NewOutgoingContext(s.ctx, via.header), lengthMax)
	defer cancel()
	call, err := vipkvpb.NewWatchClient(via.conn).Subscribe(ctx)
	s.must(err)
	for id, user := range users() {
		start := &vipkvpb.WatchStart{Id: uint64(id), Target: &vipkvpb.WatchTarget{Kind: &vipkvpb.WatchTarget_Inbox{Inbox: user}}}
		s.must(call.Send(&vipkvpb.SubscribeRequest{Start: []*vipkvpb.WatchStart{start}}))
		var first *vipkvpb.SubscribeResponse
		for len(first.GetEvents()) == 0 {
			first, err = call.Recv()
			s.must(err)
		}
		equal(s, fmt.Sprintf("whether the first event %v says sync", first), first.Events[0].Sync, true)
	}
	var events []*vipkvpb.WatchEvent
	var receiving sync.WaitGroup
	receiving.Go(func() {
		for resp, err := call.Recv(); err == nil; resp, err = call.Recv() {
			events = append(events, resp.Events...)
		}
	})
	began, from := s.now(), len(t.changes)
	s.converse()
	cancel()
	receiving.Wait()
	for id, user := range users() {
		got, want := s.deliveriesTo(uint64(id), events), t.deliveriesTo(user, began, from)
		equalLists(s, fmt.Sprintf("the deliveries to %q in %v", user, t), t.certain(got), t.certain(want))
		delivered = delivered || len(want) > 0
	}
	return delivered
}

// deliveriesTo returns what a watch has got, in the order of arrival.
func (s *sequence) deliveriesTo(id uint64, events []*vipkvpb.WatchEvent) (got []delivery) {
	for _, e := range filter(events, func(e *vipkvpb.WatchEvent) bool { return slices.Contains(e.Ids, id) }) {
		equal(s, fmt.Sprintf("whether %v interrupts the watch", e), e.Sync || e.Error != nil, false)
		for _, c := range e.Changes {
			if kind := client.ChangeKind(c.Kind); c.Record != nil || kind == client.ChangeMember {
				got = append(got, delivery{string(c.Key), c.Version, kind, cmp.Or(c.Record.GetSeq(), c.Member.GetFirstSeq())})
			}
		}
	}
	return got
}

// deliveriesTo returns what a user must get after a timestamp, before which the tenant had the given number of changes.
func (t *tenant) deliveriesTo(user string, after uint64, changes int) (want []delivery) {
	before := t.at(after)
	for _, p := range filter(t.past, func(p period) bool { return p.from > after }) {
		for name, st := range p.streams {
			if m := st.members[user]; m.version != before.streams[name].members[user].version {
				want = append(want, delivery{name, p.from, client.ChangeMember, m.firstSeq})
			}
		}
		before = p.state
	}
	for _, e := range t.changes[changes:] {
		if m, ok := t.at(e.version).streams[e.name].members[user]; ok && e.record.seq >= m.firstSeq {
			want = append(want, delivery{e.name, e.version, e.kind, e.record.seq})
		}
	}
	slices.SortStableFunc(want, func(a, b delivery) int { return cmp.Compare(a.version, b.version) })
	return want
}

// certain groups deliveries by stream. It leaves out the edits of recalled records, which a recall may have overtaken.
func (t *tenant) certain(all []delivery) []delivery {
	all = filter(all, func(d delivery) bool {
		return d.kind != client.ChangeReplace || !slices.ContainsFunc(t.changes, func(e event) bool {
			return e.kind == client.ChangeRedact && e.name == d.stream && e.record.seq == d.seq && e.version > d.version
		})
	})
	slices.SortStableFunc(all, func(a, b delivery) int { return cmp.Compare(a.stream, b.stream) })
	return all
}

// onlineDevice is a device that only FollowInbox keeps up to date.
type onlineDevice struct {
	device
	follow client.FollowState
	last   map[string]client.Update // by stream
	newest map[string]uint64        // by stream: the greatest number since the last reset
	tenant *tenant
	seen   map[recordKey]record // the newest versions that it has ever got from that tenant
}

func (s *sequence) newOnlineDevice(c *client.Client, user string) *onlineDevice {
	return &onlineDevice{last: map[string]client.Update{}, newest: map[string]uint64{},
		device: device{client: c, user: user, copies: map[string]*conversationCopy{}, annotated: s.oneIn(2)}}
}

// followUntil collects updates until ctx ends, with a pause after each catch-up.
func (d *onlineDevice) followUntil(ctx context.Context, pause time.Duration) (updates []client.Update, failure error) {
	o := client.FollowOptions{OnLive: func() { time.Sleep(pause) }, Annotations: d.annotated, Badges: d.wantsBadges()}
	for u, err := range d.client.FollowInbox(ctx, d.user, &d.follow, o) {
		if err == nil {
			updates = append(updates, u)
		} else if ctx.Err() == nil {
			failure = err
		}
	}
	return updates, failure
}

// followInboxes lets some devices come online, catch up, and stay during some writes. Between two such steps, anything may
// happen to their tenants.
func (s *sequence) followInboxes() (updated bool) {
	s.online = filter(s.online, func(d *onlineDevice) bool {
		return slices.ContainsFunc(s.inPhase(active, suspended), func(t *tenant) bool { return t.client == d.client })
	})
	for len(s.online) < 3 {
		s.online = append(s.online, s.newOnlineDevice(s.drawActive().client, pick(s, users()...)))
	}
	devices := filter(s.online, func(d *onlineDevice) bool { return s.serving(&d.device) != nil })
	ctx, cancel := context.WithCancel(s.ctx)
	defer cancel()
	updates, failures := make([][]client.Update, len(devices)), make([]error, len(devices))
	var loops sync.WaitGroup
	for i, d := range devices {
		loops.Go(func() { updates[i], failures[i] = d.followUntil(ctx, 0) })
	}
	s.converse() // its first writes meet the catch-up
	cancel()
	loops.Wait()
	for i, d := range devices {
		s.must(failures[i])
		s.judgeUpdates(d, s.serving(&d.device), updates[i])
		updated = updated || len(updates[i]) > 0
	}
	return updated
}

// applyOnce applies an update, whose records must be new ones in order, or newer versions of those that the device has.
func (s *sequence) applyOnce(d *onlineDevice, u client.Update) {
	if u.Reset {
		d.newest[u.Stream] = 0
	}
	for _, r := range u.Records {
		if r.Seq <= d.newest[u.Stream] && (r.State == client.RecordAppended || r.Version <= d.copies[u.Stream].records[r.Seq].version) {
			s.failf("%q gets %v of %s after record %d", d.user, recordOf(r), u.Stream, d.newest[u.Stream])
		}
		d.newest[u.Stream] = max(d.newest[u.Stream], r.Seq)
	}
	d.apply(u)
	d.last[u.Stream] = u
}

// judgeOnlineDevice compares a device with what its user may see.
func (s *sequence) judgeOnlineDevice(d *onlineDevice, t *tenant) {
	var got, want []string
	for _, name := range slices.Sorted(maps.Keys(d.copies)) {
		u, records := d.last[name], d.copies[name].records
		got = append(got, fmt.Sprintf("%s: records %d to %d; %+v; %d unread", name, u.Head.FloorSeq, u.Head.LastSeq, ownMemberOf(u.Member, u.Head), u.Unread))
		got = append(got, withinReach(t.streams[name].members[d.user], d.copies[name].badge).String())
		for _, seq := range slices.Sorted(maps.Keys(records)) {
			got = append(got, fmt.Sprint(name, ": ", records[seq]))
		}
	}
	for _, name := range t.conversationsOf(d.user) {
		st := t.streams[name]
		m := st.members[d.user]
		want = append(want, fmt.Sprintf("%s: records %d to %d; %+v; %d unread", name, st.floor, st.last, st.asOwner(m), st.unread(m)))
		want = append(want, st.badge(m, d.wantsBadges()).String())
		for _, r := range st.visible(m) {
			want = append(want, fmt.Sprint(name, ": ", r))
		}
	}
	equalLists(s, fmt.Sprintf("the online device of %q in %v", d.user, t), got, want)
	s.judgeAnnotations(&d.device, t)
}
