package mvcc_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	gproto "google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/storage"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// ask carries out one command, and returns its answer.
func ask[M gproto.Message](c *cluster, request gproto.Message) (M, error) {
	resp, err := c.do(&mvcc.Request{Message: request})
	return mvcc.AnswerOf[M](resp), err
}

// membersTxn is a SetMembers, with one command for each key. The last key is the head.
type membersTxn struct {
	c          *cluster
	start      proto.Timestamp
	keys       [][]byte
	prewrites  []*internalpb.PrewriteRequest
	commit     uint64
	editsUntil uint64
}

func (c *cluster) membersTxn(r *vipkvpb.SetMembersRequest) *membersTxn {
	x := &membersTxn{c: c, start: c.tick(1)}
	for _, m := range mvcc.CommitOfMembers(r).Mutations {
		x.keys = append(x.keys, keys.Routing(keys.Index(testTenant, m.Key)))
		x.prewrites = append(x.prewrites, &internalpb.PrewriteRequest{Part: &vipkvpb.CommitRequest{Mutations: []*vipkvpb.Mutation{m}}})
	}
	x.keys = append(x.keys, keys.Routing(keys.StreamHead(testTenant, r.Stream)))
	x.prewrites = append(x.prewrites, &internalpb.PrewriteRequest{Part: &vipkvpb.CommitRequest{}, Members: r})
	for _, p := range x.prewrites {
		p.Start, p.Primary, p.Index, p.Heartbeats = uint64(x.start), x.keys[0], true, true
	}
	return x
}

// prewrite writes the intents. If a range refuses, it aborts the transaction.
func (x *membersTxn) prewrite() error {
	for _, p := range x.prewrites {
		resp, err := ask[*internalpb.PrewriteResponse](x.c, p)
		if err != nil {
			_ = x.settle(0)
			return err
		}
		x.commit, x.editsUntil = max(x.commit, resp.Written), resp.EditsUntil
	}
	return nil
}

// settle commits the transaction at a version, or aborts it if that is 0.
func (x *membersTxn) settle(version uint64) error {
	for i := range x.keys {
		if err := x.settleKey(i, version); err != nil {
			return err
		}
	}
	_, err := ask[*internalpb.Empty](x.c, &internalpb.ForgetRequest{
		Transactions: []*internalpb.ForgetRequest_Transaction{{Start: uint64(x.start), Primary: x.keys[0]}}})
	return err
}

func (x *membersTxn) settleKey(i int, version uint64) error {
	r := &internalpb.SettleRequest{Step: internalpb.SettleRequest_STEP_ABORT, Start: uint64(x.start), Version: version,
		Keys: x.keys[i : i+1], Primary: i == 0}
	if version != 0 {
		r.Step = internalpb.SettleRequest_STEP_COMMIT
	}
	_, err := ask[*internalpb.SettleResponse](x.c, r)
	return err
}

func (c *cluster) setMembers(r *vipkvpb.SetMembersRequest) error {
	x := c.membersTxn(r)
	if err := x.prewrite(); err != nil {
		return err
	}
	return x.settle(x.commit)
}

// adding returns a request that appends a record and adds users.
func adding(stream string, users ...string) *vipkvpb.SetMembersRequest {
	r := &vipkvpb.SetMembersRequest{Stream: []byte(stream), Record: &vipkvpb.Record{}}
	for _, user := range users {
		r.Set = append(r.Set, &vipkvpb.Member{User: user})
	}
	return r
}

func removing(stream string, users ...string) *vipkvpb.SetMembersRequest {
	return &vipkvpb.SetMembersRequest{Stream: []byte(stream), Remove: users}
}

// listed returns one of a user's lists, read entry by entry.
func (c *cluster) listed(t rapid.TB, user string, left bool, since proto.Timestamp) (all []*internalpb.IndexEntry) {
	for r := (&internalpb.IndexRequest{User: user, Left: left, Since: uint64(since), Limit: 1}); ; {
		page, err := ask[*internalpb.IndexResponse](c, r)
		check(t, err)
		if all, r.From = append(all, page.Entries...), page.Next; len(r.From) == 0 {
			return all
		}
	}
}

// eraseLeft erases a user from the streams that the user has left.
func (c *cluster) eraseLeft(t rapid.TB, user string) {
	for _, entry := range c.listed(t, user, true, 0) {
		first := &internalpb.EraseSenderRequest{Stream: entry.Stream, User: user, FromSeq: 1}
		check(t, c.run(mvcc.NewErasePlan(testTenant, first, 1000), nil))
		_, err := ask[*internalpb.Empty](c, &internalpb.DropIndexRequest{User: user, Left: true, Entry: entry})
		check(t, err)
	}
}

func withMembers(t *testing.T, users ...string) *cluster {
	c := newCluster()
	c.lifecycle = true
	must(t, c.setMembers(adding("s", users...)))
	return c
}

func (c *cluster) send(r *vipkvpb.SendRequest) (*vipkvpb.SendResponse, error) {
	r.Stream = []byte("s")
	return ask[*vipkvpb.SendResponse](c, r)
}

// A retry after a removal must not deny a stored record, and a former member learns nothing of the stream from a conflict.
func TestSendAfterRemoval(t *testing.T) {
	for _, remember := range []int64{0, hourMillis} {
		c := withMembers(t, "ann", "bob")
		message := func(user, body string) *vipkvpb.SendRequest {
			return &vipkvpb.SendRequest{User: user, ClientId: "m1", Body: []byte(body), RememberMs: remember}
		}
		for i, user := range []string{"ann", "bob"} { // their client ids do not collide
			if sent, err := c.send(message(user, user)); err != nil || sent.Duplicate || sent.Seq != uint64(2+i) {
				t.Fatalf("%s: %v, %v", user, sent, err)
			}
		}
		must(t, c.setMembers(removing("s", "ann")))
		c.tick(remember / 2)
		if sent, err := c.send(message("ann", "ann")); err != nil || !sent.Duplicate || sent.Seq != 2 {
			t.Errorf("a retry: %v, %v", sent, err)
		}
		if _, err := c.send(message("ann", "other")); !isA[*rpcerr.NotMemberError](err) {
			t.Errorf("a former member's conflict: %v", err)
		}
		if _, err := c.send(message("bob", "other")); !isA[*rpcerr.StreamConflictError](err) {
			t.Errorf("a member's conflict: %v", err)
		}
	}
}

// The retry of an edit gets its answer when the head would refuse it, also if the record lies in another range.
func TestRetryOfEditInAnotherRange(t *testing.T) {
	for name, end := range map[string]func(*cluster) error{
		"removal": func(c *cluster) error { return c.setMembers(removing("s", "ann")) },
		"read only": func(c *cluster) error {
			return c.setMembers(&vipkvpb.SetMembersRequest{Stream: []byte("s"), Set: []*vipkvpb.Member{{User: "ann", ReadOnly: true}}})
		},
		"truncation": func(c *cluster) error {
			_, err := c.truncate(&vipkvpb.TruncateRequest{Stream: []byte("s"), BeforeSeq: 3})
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := withMembers(t, "ann")
			sent, err := c.send(&vipkvpb.SendRequest{User: "ann"})
			must(t, err)
			for range 20 {
				_, err := c.send(&vipkvpb.SendRequest{User: "ann", Body: make([]byte, 17<<10)})
				must(t, err)
			}
			if !c.split(keys.StreamRecord(testTenant, []byte("s"), sent.Seq+1)) {
				t.Fatal("the stream was not split")
			}
			edit := func(id *vipkvpb.RequestId) (*vipkvpb.AmendResponse, error) {
				p, err := mvcc.NewEditPlan(testTenant, &vipkvpb.AmendRequest{Stream: []byte("s"), User: "ann", Seq: sent.Seq,
					Body: []byte("edited"), IfVersion: sent.Version, RequestId: id})
				must(t, err)
				err = c.run(p, nil)
				return p.Response(), err
			}
			id := requestID(1, c.now.Physical())
			first, err := edit(id)
			must(t, err)
			must(t, end(c))
			if again, err := edit(id); err != nil || !again.GetDuplicate() || again.Version != first.Version {
				t.Errorf("the retry: %v, %v; want a duplicate of %v", again, err, first)
			}
			_, err = edit(requestID(2, c.now.Physical()))
			if !isA[*rpcerr.NotMemberError](err) && !isA[*rpcerr.ReadOnlyError](err) && !isA[*rpcerr.BelowFloorError](err) {
				t.Errorf("another edit: %v", err)
			}
			c.tick(hourMillis)
			if _, err := edit(id); !isA[*rpcerr.RequestOutsideWindowError](err) {
				t.Errorf("a late retry: %v", err)
			}
		})
	}
}

// Until a SetMembers is settled, no command answers from the members before it.
func TestMembersWaitForTheIntent(t *testing.T) {
	c, s := withMembers(t, "ann"), []byte("s")
	must(t, c.membersTxn(removing("s", "ann")).prewrite())
	for _, r := range []gproto.Message{
		&vipkvpb.SendRequest{Stream: s, User: "ann"}, &vipkvpb.MarkReadRequest{Stream: s, User: "ann", Seq: 1},
		&vipkvpb.HistoryRequest{Stream: s, User: "ann"}, &vipkvpb.MembersRequest{Stream: s},
		&internalpb.EditRequest{Amend: &vipkvpb.AmendRequest{Stream: s, User: "ann", Seq: 1, Redact: true}},
		&internalpb.InboxPartRequest{User: "ann", Streams: [][]byte{s}}, &internalpb.IndexRequest{User: "ann"},
		&internalpb.EraseSenderRequest{Stream: s, User: "ann", FromSeq: 1},
		&internalpb.RoundRequest{Streams: true, Backup: vipkvpb.BackupSection_BACKUP_SECTION_MEMBERS},
	} {
		if _, err := c.do(&mvcc.Request{Message: r}); !isLocked(err) {
			t.Errorf("%T: %v", r, err)
		}
	}
}

// A stream that has never had members keeps the bytes that older releases read.
func TestPlainHeadKeepsItsSize(t *testing.T) {
	c := newCluster()
	c.lifecycle = true
	headBytes := func() int64 {
		head := keys.StreamHead(testTenant, []byte("s"))
		return c.store.Bytes(head, append(slices.Clone(head), 0))
	}
	_, err := c.append(records("s", 3))
	must(t, err)
	plain := headBytes()
	_, err = c.redact(&vipkvpb.RedactRequest{Stream: []byte("s"), Seq: 3})
	must(t, err)
	_, err = c.truncate(&vipkvpb.TruncateRequest{Stream: []byte("s"), BeforeSeq: 2})
	if must(t, err); headBytes() != plain {
		t.Errorf("the head has grown from %d to %d bytes", plain, headBytes())
	}
	must(t, c.setMembers(&vipkvpb.SetMembersRequest{Stream: []byte("s"), Set: []*vipkvpb.Member{{User: "ann", FirstSeq: 1}}}))
	page, err := ask[*vipkvpb.HistoryResponse](c, &vipkvpb.HistoryRequest{Stream: []byte("s"), User: "ann"})
	if must(t, err); len(page.Records) != 2 || page.Head.Members != 1 {
		t.Errorf("the first member of an existing stream sees %v", page)
	}
}

func TestLimitsOfMembers(t *testing.T) {
	full := func(c *cluster, r *vipkvpb.SetMembersRequest, what string) {
		t.Helper()
		before, _ := c.head(string(r.Stream))
		var large *rpcerr.TooLargeError
		if err := c.setMembers(r); !isAs(err, &large) || !strings.Contains(large.What, what) || rpcerr.ProvesNoEffect(err, r) {
			t.Errorf("past the limit of %s: %v", what, err)
		}
		if after, err := c.head(string(r.Stream)); err != nil || !gproto.Equal(before, after) {
			t.Errorf("the head was %v, and is %v, %v", before, after, err)
		}
	}
	for what, counts := range map[string][2]uint32{"number of members": {mvcc.MaxMembers, 1 << 20}, "size": {2, mvcc.MaxMemberBytes}} {
		c := withMembers(t, "ann")
		c.eachIn(c.store.NewView(), 0, func(k, v []byte) {
			if changed, ok := mvcc.WithMemberCounts(k, v, counts[0], counts[1]); ok {
				c.store.Set(k, changed)
			}
		})
		full(c, adding("s", "bob"), what)
		swap := adding("s", "bob")
		swap.Remove = []string{"ann"}
		must(t, c.setMembers(swap))
	}

	c, load := withMembers(t, "ann"), &internalpb.LoadIndexRequest{}
	for i := range mvcc.MaxConversations - 1 {
		load.Keys = append(load.Keys, keys.Joined.Entry("ann", fmt.Append(nil, i)))
	}
	loadAnswer[*internalpb.Empty](t, c, load)
	c.split(keys.Index(testTenant, load.Keys[5000])) // moves to the end of the list
	full(c, adding("t", "ann"), "conversations")
	must(t, c.setMembers(adding("s", "ann")))
	must(t, c.setMembers(removing("s", "ann")))
	must(t, c.setMembers(adding("t", "ann")))
}

// A recovery that finds a stream deleted after the last state of its tail does not leave it the old members.
func TestMendedStreamInheritsNoMembers(t *testing.T) {
	c, s := withMembers(t, "ann"), []byte("s")
	for range 2 {
		_, err := c.send(&vipkvpb.SendRequest{User: "ann", Body: make([]byte, 17<<10)})
		must(t, err)
	}
	old := c.store.NewView()
	must(t, c.setMembers(removing("s", "ann")))
	loadAnswer[*vipkvpb.DeleteStreamResponse](t, c, &vipkvpb.DeleteStreamRequest{Stream: s})
	_, err := c.append(&vipkvpb.AppendRequest{Stream: s, Records: []*vipkvpb.Record{{Body: make([]byte, 17<<10)}, {}}})
	if must(t, err); !c.split(keys.StreamRecord(testTenant, s, 5)) {
		t.Fatal("no split")
	}
	c.recoverFrom(t, []storage.Reader{c.store.NewView(), old})
	page := loadAnswer[*vipkvpb.MembersResponse](t, c, &vipkvpb.MembersRequest{Stream: s})
	if _, err := c.send(&vipkvpb.SendRequest{User: "ann"}); !page.Head.Exists || page.Head.Members != 0 || !isA[*rpcerr.NotMemberError](err) {
		t.Errorf("the new stream is %v, and the old member's Send gets %v", page, err)
	}
}
