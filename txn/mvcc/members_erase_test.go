package mvcc_test

import (
	"testing"

	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/rpcerr"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// withRecordsOfEve returns a conversation of ann and eve, with 300 of eve's records in each of two ranges.
func withRecordsOfEve(t *testing.T) *cluster {
	c, add := withMembers(t, "ann", "eve"), records("s", 600)
	for _, r := range add.Records {
		r.Sender = "eve"
	}
	loadAnswer[*internalpb.ImportRecordsResponse](t, c, &internalpb.ImportRecordsRequest{Append: add})
	if !c.split(keys.StreamRecord(testTenant, add.Stream, 302)) {
		t.Fatal("the stream was not split")
	}
	return c
}

// A device that connects after each command, and moves on to the present if nothing is reported, misses no erased record.
func TestEachStepOfAnErasureShowsInTheHead(t *testing.T) {
	for _, pauseMs := range []int64{1, 1000} { // the second outlasts the first lease
		c, s := withRecordsOfEve(t), []byte("s")
		must(t, c.setMembers(removing("s", "eve")))
		p := mvcc.NewErasePlan(testTenant, &internalpb.EraseSenderRequest{Stream: s, User: "eve", FromSeq: 1}, 10)
		since, seen := c.tick(1), 0
		must(t, c.run(p, func() {
			at := c.tick(1)
			if mvcc.ChangedSince(c.inboxEntry(t, "ann", s), since) {
				changed, err := c.history(t, &vipkvpb.HistoryRequest{Stream: s, User: "ann", ChangedAfter: uint64(since)})
				must(t, err)
				seen += len(changed)
			}
			since = at
			c.tick(pauseMs)
		}))
		if total, stepsLeft := p.Response(); seen != 600 || total.Records != 600 || stepsLeft != 6 {
			t.Errorf("with pauses of %d ms, the device has seen %d of %v, and %d steps are left", pauseMs, seen, total, stepsLeft)
		}
	}
}

func TestErasureGivesUpWhenAllLeasesExpire(t *testing.T) {
	c := withRecordsOfEve(t)
	p := mvcc.NewErasePlan(testTenant, &internalpb.EraseSenderRequest{Stream: []byte("s"), User: "eve", FromSeq: 1}, 10)
	err := c.run(p, func() { c.tick(6000) })
	if total, _ := p.Response(); !isA[*rpcerr.ThrottledError](err) || total.Records != 0 {
		t.Errorf("%v, %v", total, err)
	}
}

func TestOnlyTheHolderOfALeaseHasToWaitForIt(t *testing.T) {
	c := withRecordsOfEve(t)
	lease := loadAnswer[*internalpb.EditResponse](t, c,
		&internalpb.EditRequest{Amend: &vipkvpb.AmendRequest{Stream: []byte("s"), User: "eve", Seq: 2, Redact: true}})
	waits := func(r *vipkvpb.SetMembersRequest, want uint64) {
		t.Helper()
		x := c.membersTxn(r)
		if must(t, x.prewrite()); x.editsUntil != want {
			t.Errorf("%v has to wait until %d, want %d", r, x.editsUntil, want)
		}
		must(t, x.settle(0))
	}
	waits(removing("s", "ann"), 0)
	waits(removing("s", "eve"), lease.Until)
	update := func(m *vipkvpb.Member) *vipkvpb.SetMembersRequest {
		return &vipkvpb.SetMembersRequest{Stream: []byte("s"), Set: []*vipkvpb.Member{m}}
	}
	nickname := update(&vipkvpb.Member{User: "eve", FirstSeq: 1, Data: []byte("E")})
	waits(adding("s", "eve"), 0)
	waits(nickname, 0)
	must(t, c.setMembers(nickname)) // the lease outlasts it
	waits(update(&vipkvpb.Member{User: "eve", ReadOnly: true}), lease.Until)
	waits(update(&vipkvpb.Member{User: "eve", FirstSeq: 3}), lease.Until)
	x := c.membersTxn(removing("s", "eve"))
	x.prewrites[2].OneRound = true
	if resp := loadAnswer[*internalpb.PrewriteResponse](t, c, x.prewrites[2]); !resp.Aborted || !resp.Expiring {
		t.Errorf("a transaction of one round gets %v", resp)
	}
	c.tick(6000)
	waits(removing("s", "eve"), 0)
}

func TestRetryAfterErasureChangesNothing(t *testing.T) {
	for _, r := range []*vipkvpb.SendRequest{
		{RequestId: requestID(1, baseMillis)}, {ClientId: "m", RequestId: requestID(1, baseMillis)}, {ClientId: "m"},
		{ClientId: "m", RememberMs: hourMillis},
	} {
		c := withMembers(t, "eve")
		r.User, r.Body = "eve", []byte("secret")
		first, err := c.send(r)
		must(t, err)
		must(t, c.setMembers(removing("s", "eve")))
		c.eraseLeft(t, "eve")
		must(t, c.setMembers(adding("s", "eve")))
		c.tick(r.RememberMs / 2)
		clear(c.windows)
		if again, err := c.send(r); err != nil || !again.Duplicate || again.Seq != first.Seq || again.Version != first.Version {
			t.Errorf("%v: got %v, %v; want a duplicate of %v", r, again, err, first)
		}
	}
}
