package lifecycle

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/vipkv/vipkv/kv/client"
)

// This file has devices that connect in the middle of an erasure or of edits, and the judge of each update that they get.

const (
	// longErasure is a number of records that an erasure needs three commands for.
	longErasure   = 520
	midwayDevices = 8
	// midwayPace is the time between two devices' connections, between two edits, and of a round trip during an erasure.
	midwayPace = 20 * time.Millisecond
)

// connectMidway lets members' devices connect one after the other while a guest edits and recalls messages, and again while
// the guest is erased. It takes effect if the first ones have met an erasure that was partly done.
func (s *sequence) connectMidway() bool {
	t := s.drawActive()
	name, st, _ := s.drawMember(t)
	if st.memberCount == 0 {
		return false
	}
	guest := s.unique("guest")
	s.logf("%v %s with %q", t, name, guest)
	devices := []*onlineDevice{s.newOnlineDevice(t.client, guest)}
	for len(devices) < midwayDevices {
		devices = append(devices, s.newOnlineDevice(t.client, pick(s, st.users()...)))
	}
	s.connectDuring(t, devices, func() {
		s.visit(t, name, guest)
		if s.result.Nodes > 1 { // the commands of a single node take no time
			s.importAs(t, name, guest, longErasure)
		}
	})
	removal, err := t.client.SetMembers(s.ctx, name, client.MemberChanges{Remove: []string{guest}})
	s.must(err)
	t.removeMember(name, guest)
	s.settle(t, removal.Version)
	s.connectDuring(t, devices, func() {}) // now they have missed nothing but the erasure

	began := s.now()
	midway := s.result.Nodes > 1 && s.interruptErasure(t, name, guest)
	s.connectDuring(t, devices, func() {
		time.Sleep(midwayDevices / 2 * midwayPace)
		s.erase(t, guest, began)
	})
	return midway
}

// interruptErasure gives up an erasure soon after its first command. The stream must end with longErasure records of the user.
// It reports whether the last of them is still there.
func (s *sequence) interruptErasure(t *tenant, name, user string) bool {
	s.delayNodes(midwayPace / 2)
	defer s.delayNodes(0)
	erased := func(seq uint64) bool {
		page, err := t.client.Read(s.ctx, name, client.ReadOptions{After: seq - 1, Limit: 1})
		s.must(err)
		return len(page.Records) == 0 || page.Records[0].State == client.RecordRedacted
	}
	last := t.streams[name].last
	for limit := midwayPace; !erased(last + 1 - longErasure); limit += midwayPace {
		ctx, cancel := context.WithCancel(s.ctx)
		time.AfterFunc(limit, cancel)
		if _, err := t.client.EraseUser(ctx, user, client.EraseOptions{}); ctx.Err() == nil {
			s.must(err)
			break
		}
		time.Sleep(5 * midwayPace) // the command in progress ends
	}
	midway := !erased(last)
	s.logf("the erasure has stopped midway: %t", midway)
	return midway
}

// delayNodes sets the delay between all nodes; 0 is the default.
func (s *sequence) delayNodes(d time.Duration) {
	for from := range s.cluster.Len() {
		for to := range s.cluster.Len() {
			s.cluster.Net.Delay(s.cluster.Addr(1+from), s.cluster.Addr(1+to), d)
		}
	}
}

// visit lets a guest join a conversation, and then write, edit and recall a few messages.
func (s *sequence) visit(t *tenant, name, guest string) {
	time.Sleep(midwayPace / 2) // the guest's device is online
	m := client.Member{User: guest, FirstSeq: 1}
	joined, err := t.client.SetMembers(s.ctx, name, client.MemberChanges{Set: []client.Member{m}})
	s.must(err)
	m.Version = joined.Version
	t.setMember(name, guest, memberOf(m))
	s.settle(t, joined.Version)
	for range 3 {
		r := s.importAs(t, name, guest, 1)
		for _, r.state = range []client.RecordState{client.RecordReplaced, client.RecordRedacted} {
			time.Sleep(midwayPace)
			if r.body = ""; r.state == client.RecordRedacted {
				r.version, err = t.client.Recall(s.ctx, name, guest, r.seq)
			} else {
				r.body = s.unique("edit")
				r.version, err = t.client.Edit(s.ctx, name, guest, client.Record{Seq: r.seq, Version: r.version, Body: []byte(r.body)})
			}
			s.must(err)
			t.amend(name, r)
			s.settle(t, r.version)
		}
	}
}

// importAs appends n records of a sender, and returns the last one.
func (s *sequence) importAs(t *tenant, name, sender string, n int) record {
	a := client.Append{Stream: name, Records: slices.Repeat([]client.Record{{Body: []byte(s.unique("text")), Sender: sender}}, n)}
	got, err := t.client.Import(s.ctx, name, a.Records, client.AppendOptions{})
	s.must(err)
	s.appended(t, a, got)
	for seq := got.FirstSeq; seq <= got.LastSeq; seq++ {
		s.sent[recordID{name, seq, millis(got.Version)}] = got.Version
	}
	s.settle(t, got.Version)
	records := t.streams[name].records
	return records[len(records)-1]
}

// connectDuring connects devices one after the other during some writes, and judges them. Every second one falls behind its
// watch once it is live.
func (s *sequence) connectDuring(t *tenant, devices []*onlineDevice, write func()) {
	ctx, cancel := context.WithCancel(s.ctx)
	defer cancel()
	updates, failures := make([][]client.Update, len(devices)), make([]error, len(devices))
	var loops sync.WaitGroup
	for i, d := range devices {
		loops.Go(func() {
			time.Sleep(time.Duration(i) * midwayPace)
			updates[i], failures[i] = d.followUntil(ctx, time.Duration(1-i%2)*time.Second/2)
		})
	}
	write()
	time.Sleep(deliveryTime)
	cancel()
	loops.Wait()
	s.must(errors.Join(failures...))
	for i, d := range devices {
		s.judgeUpdates(d, t, updates[i])
	}
}

// recordKey identifies a record within one tenant.
type recordKey struct {
	stream     string
	seq        uint64
	appendedMs int64
}

// judgeUpdates applies the updates of one connection. None may take the device back, and it must end up right.
func (s *sequence) judgeUpdates(d *onlineDevice, t *tenant, updates []client.Update) {
	if d.tenant != t { // a restore goes back
		d.tenant, d.seen = t, map[recordKey]record{}
	}
	for _, u := range updates {
		what := fmt.Sprintf("%q gets an update of %s", d.user, u.Stream)
		if old := d.last[u.Stream]; !u.Left && !u.Reset && (u.Head.LastSeq < old.Head.LastSeq || u.Head.FloorSeq < old.Head.FloorSeq ||
			u.Member.Version < old.Member.Version || u.Position.ChangedAfter < old.Position.ChangedAfter ||
			u.Member.Version == old.Member.Version && u.Member.ReadSeq < old.Member.ReadSeq) {
			s.failf("%s with %+v at %+v, after %+v at %+v", what, u.Conversation, u.Position, old.Conversation, old.Position)
		}
		for _, got := range u.Records {
			r := recordOf(got)
			key := recordKey{u.Stream, r.seq, r.appendedMs}
			old := d.seen[key]
			if r.seq < u.Member.FirstSeq || r.version < old.version || old.state == client.RecordRedacted && r.state != old.state {
				s.failf("%s with %v after %v, as a member from %d on", what, r, old, u.Member.FirstSeq)
			}
			d.seen[key] = r
		}
		s.applyOnce(d, u)
	}
	s.judgeOnlineDevice(d, t)
}
