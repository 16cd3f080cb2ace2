package lifecycle

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/branch"
)

// This file carries calls and devices across a promotion, a recovery or a replacement, after which a new message has the number of
// a lost one.

const (
	branchStream = conversationsPrefix + "branch"
	branchUser   = "ada"
)

// crossing is what the clients of a tenant hold when its history branches.
type crossing struct {
	lost    client.Sent
	pending []exchange // calls that name the lost message, and that no node has got yet
	devices [2]*device // for Sync and for FollowInbox; both have the lost message, but no token
	follows client.FollowState
}

// say sends a message to branchStream, and first makes branchUser a member who sees all of it.
func (s *sequence) say(t *tenant) client.Sent {
	time.Sleep(2 * time.Millisecond) // as between steps
	if st, _ := t.stream(branchStream); st.members[branchUser].firstSeq != 1 {
		s.appendTo(t, branchStream, 1)
		m := client.Member{User: branchUser, FirstSeq: 1}
		got, err := t.client.SetMembers(s.ctx, branchStream, client.MemberChanges{Set: []client.Member{m}})
		s.must(err)
		m.Version, m.ReadSeq = got.Version, st.members[branchUser].readSeq
		t.setMember(branchStream, branchUser, memberOf(m))
		s.settle(t, got.Version)
	}
	r := client.Record{Body: s.drawValue(), Sender: branchUser}
	got, err := t.client.Send(s.ctx, branchStream, branchUser, r, client.SendOptions{})
	s.must(err)
	s.sentBy(t, branchStream, r, got)
	return got
}

// sayUnmodelled is say for a branch that the model does not follow. It needs an earlier say.
func (s *sequence) sayUnmodelled(t *tenant) client.Sent {
	got, err := t.client.Send(s.ctx, branchStream, branchUser, client.Record{Body: s.drawValue()}, client.SendOptions{})
	s.must(err)
	return got
}

// beforeBranch sends a message that will be lost, lets two devices load it, and begins each call that can name it.
func (s *sequence) beforeBranch(t *tenant, say func(*tenant) client.Sent) *crossing {
	x := &crossing{lost: say(t)}
	s.logf("%v will lose message %d", t, x.lost.Seq)
	for i := range x.devices {
		x.devices[i] = &device{copies: map[string]*conversationCopy{}}
	}
	s.loadDevices(x, t.client)
	x.devices[0].state.Token, x.follows.Token = nil, nil // as if more conversations had yet to be loaded
	x.pending = s.wire.withhold(s.ctx, func(ctx context.Context) { s.callsOn(ctx, t.client, x.lost.Seq) })
	time.Sleep(meeting) // the ids may have the time of a timestamp, which runs ahead after a failover
	return x
}

// callsOn makes each write that names a message by its number alone, and returns their errors.
func (s *sequence) callsOn(ctx context.Context, c *client.Client, seq uint64) []error {
	errOf := func(_ any, err error) error { return err }
	return []error{
		errOf(c.Append(ctx, branchStream, []client.Record{{Body: s.drawValue()}}, client.AppendOptions{ExpectLastSeq: &seq})),
		errOf(c.Redact(ctx, branchStream, seq)),
		errOf(c.Recall(ctx, branchStream, branchUser, seq)),
		errOf(c.Annotate(ctx, branchStream, branchUser, seq, []byte("+"), client.AnnotateOptions{})),
		errOf(c.SetState(ctx, branchStream, branchUser, client.StateChange{Hide: []client.SeqRange{{First: seq, Last: seq}}})),
		c.MarkThreadRead(ctx, branchStream, branchUser, 0, seq),
		errOf(c.MarkRead(ctx, branchStream, branchUser, seq, client.MarkReadOptions{})),
		errOf(c.Truncate(ctx, branchStream, seq+1)),
	}
}

// afterBranch gives the lost number to a new message. No call from before may touch that, and both devices must get it.
func (s *sequence) afterBranch(x *crossing, t *tenant, say func(*tenant) client.Sent) {
	if x == nil {
		return
	}
	for tries := 0; say(t).Seq < x.lost.Seq && tries < 10; tries++ {
	}
	want := s.branchMessages(t.client)
	via := s.wire.lastExchange()
	s.loadDevices(x, t.client)
	for _, d := range x.devices {
		got := slices.SortedFunc(maps.Values(d.copies[branchStream].records), func(a, b record) int { return int(a.seq) - int(b.seq) })
		equalLists(s, "the messages of a device that was half loaded", got, want)
	}
	equal(s, "the number of pending calls", len(x.pending), 8)
	for _, e := range x.pending {
		s.logf("%v %s from before the branch", t, e.method)
		e.conn, e.header = via.conn, via.header
		_, err := s.resend(e)
		s.expect(err, streamConflict, outsideWindow)
	}
	s.logf("%v new calls with the old epoch", t)
	for _, err := range s.callsOn(s.ctx, t.client.InEpoch(branchStream, x.lost.Epoch), x.lost.Seq) {
		s.expect(err, streamConflict)
	}
	equalLists(s, "the messages after the calls from before the branch", s.branchMessages(t.client), want)
}

// afterPromotion is afterBranch for a tenant that the paired cluster serves.
func (s *sequence) afterPromotion(x *crossing, t *tenant) {
	s.wire.redirect(s.peer[0])
	defer s.wire.redirect("")
	s.afterBranch(x, t, s.sayUnmodelled)
}

func (s *sequence) branchMessages(c *client.Client) (all []record) {
	for r, err := range c.History(s.ctx, branchStream, branchUser, client.HistoryOptions{}) {
		s.must(err)
		all = append(all, recordOf(r))
	}
	return all
}

func (s *sequence) loadDevices(x *crossing, c *client.Client) {
	for u, err := range c.Sync(s.ctx, branchUser, &x.devices[0].state, client.SyncOptions{}) {
		s.must(err)
		x.devices[0].apply(u)
	}
	ctx, live := context.WithTimeout(s.ctx, patience)
	defer live()
	for u, err := range c.FollowInbox(ctx, branchUser, &x.follows, client.FollowOptions{OnLive: live}) {
		if ctx.Err() != context.Canceled || err == nil {
			s.must(err)
			x.devices[1].apply(u)
		}
	}
}

// learnEpochs reads the epochs that a recovery has given to the streams of a tenant, as soon as that is active.
func (s *sequence) learnEpochs(t *tenant) {
	if !t.recovered || t.phase != active {
		return
	}
	t.recovered = false
	for _, name := range t.streamNames() {
		st := t.streams[name]
		h, err := t.client.Head(s.ctx, name)
		s.must(err)
		equal(s, fmt.Sprintf("whether %x is another branch of the epoch %x", h.Epoch, st.epoch),
			string(h.Epoch) != st.epoch && branch.SameStream(h.Epoch, []byte(st.epoch)), true)
		for i := range s.messages { // their client ids stay known
			if got := &s.messages[i].got; string(got.Epoch) == st.epoch {
				got.Epoch = h.Epoch
			}
		}
		st.epoch = string(h.Epoch)
		t.streams[name] = st
	}
}
