package mvcc_test

import (
	"testing"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/proto/keys"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// kindExample says how rows of one kind come and go.
type kindExample struct {
	write []gproto.Message // stores rows of the kind
	// pending is a transaction that would write such rows. A sealed kind needs one, because intents hold envelopes too.
	pending gproto.Message // a Commit or a SetMembers; noTransaction if none can
	remove  gproto.Message // afterwards, garbage collection must leave nothing
}

var noTransaction gproto.Message = &internalpb.Empty{}

func kindExamples(c *cluster) map[string]kindExample {
	s, k, id := []byte("s"), []byte("k"), requestID(1, c.now.Physical())
	deletion := &vipkvpb.DeleteStreamRequest{Stream: s}
	ofStream := func(write ...gproto.Message) kindExample { return kindExample{write: write, remove: deletion} }
	remember := &vipkvpb.AppendRememberedRequest{Append: withIDs("s", "a"), RememberMs: hourMillis}
	ofMembers := kindExample{[]gproto.Message{adding("s", "ann", "bob"), &vipkvpb.SendRequest{Stream: s, User: "ann"},
		removing("s", "bob")}, &vipkvpb.SetMembersRequest{Stream: s, Set: []*vipkvpb.Member{{User: "bob"}}}, &vipkvpb.EraseUserRequest{}}
	ofCursors := kindExample{write: ofMembers.write, remove: ofMembers.remove}
	inboxes := &internalpb.LoadIndexRequest{}
	for i := range 40 {
		inboxes.Keys = append(inboxes.Keys, keys.Joined.Entry("ann", []byte{byte(i)}))
	}
	retracted := annotating(1, "ann", "")
	retracted.RequestId = id
	annotated := kindExample{[]gproto.Message{adding("s", "ann", "bob"), annotating(1, "ann", "a"), retracted, annotating(1, "bob", "b"),
		annotating(1, "", "c"), annotating(0, "", "d")}, noTransaction, ofMembers.remove}
	mention := &vipkvpb.SendRequest{Stream: s, User: "ann", Options: &vipkvpb.SendOptions{Notify: []string{"bob"}}}
	ofStates := []gproto.Message{adding("s", "ann", "bob"), mention, &vipkvpb.SetStateRequest{Stream: s, User: "ann", Data: k, RequestId: id},
		&vipkvpb.SetStateRequest{Stream: s, User: "bob", Muted: new(true)}, removing("s", "bob"), adding("s", "bob")}
	return map[string]kindExample{
		"state":         {ofStates, &vipkvpb.CommitRequest{Sends: []*vipkvpb.SendRequest{mention}}, ofMembers.remove},
		"state request": {write: ofStates, remove: ofMembers.remove},
		"annotation":    annotated, "stream annotation": annotated, "annotation summary": {write: annotated.write, remove: annotated.remove},
		"joined count": {write: []gproto.Message{inboxes, adding("s", "ann")}, remove: ofMembers.remove},
		"lease": {write: []gproto.Message{adding("s", "ann"), records("s", 200),
			&vipkvpb.AmendRequest{Stream: s, User: "ann", Seq: 1, Redact: true}}, remove: ofMembers.remove},
		"member": ofMembers, "cursor": ofCursors, "joined": ofMembers, "left": ofMembers,
		"key": {[]gproto.Message{put("k", "v"), &vipkvpb.DeleteRequest{Key: k, RequestId: id}, put("k", "w")},
			&vipkvpb.CommitRequest{Mutations: []*vipkvpb.Mutation{{Key: k}}}, &vipkvpb.DeleteRequest{Key: k}},
		"record": {[]gproto.Message{records("s", 2), &vipkvpb.RedactRequest{Stream: s, Seq: 1}},
			&vipkvpb.CommitRequest{Appends: []*vipkvpb.AppendRequest{records("s", 1)}}, deletion},
		"places of replies": {write: []gproto.Message{adding("s", "ann"), replying("ann", 1)}, remove: ofMembers.remove},
		"head":              ofStream(records("s", 1)),
		"event":             ofStream(records("s", 1), deletion, records("s", 1), &vipkvpb.TruncateRequest{Stream: s, BeforeSeq: 3}),
		"id block":          ofStream(records("s", 200)),
		"remembered id":     ofStream(remember),
		"ledger":            ofStream(remember),
		"receipt":           ofStream(&vipkvpb.DeleteStreamRequest{Stream: s, RequestId: id}),
		"old epoch":         ofStream(mvcc.WithID([]*vipkvpb.AppendRequest{records("s", 1)}, id)[0], deletion),
	}
}

// Rotation and garbage collection handle each kind in the table. chaos/suite/streams does the same for copies.
func TestEveryKindOfRow(t *testing.T) {
	for _, kind := range mvcc.RowKinds() {
		t.Run(kind.Name, func(t *testing.T) {
			c := newCluster()
			c.lifecycle = true
			example, ok := kindExamples(c)[kind.Name]
			if !ok || kind.Sealed != (example.pending != nil) {
				t.Fatal("kindExamples needs an example of this kind, with a transaction if the kind is sealed")
			}
			send := func(m gproto.Message) {
				t.Helper()
				must(t, c.carryOut(t, m))
			}
			for _, m := range example.write {
				send(m)
			}
			rows, envelopes := c.count(t, kind)
			if rows == 0 || kind.Sealed != (envelopes > 0) {
				t.Fatalf("the example has %d rows with %d envelopes, and Sealed is %v", rows, envelopes, kind.Sealed)
			}
			must(t, c.rotate())
			if kind.Sealed && example.pending != noTransaction {
				c.checkRotationWaitsFor(t, example.pending)
			}
			c.collectAt(t, c.tick(1), func() {})
			send(example.remove)
			for range 2 { // the head of a stream may go in a walk of its own
				c.collectAt(t, c.tick(2*weekMillis), func() {})
			}
			c.store.Each(func(key, _ []byte) { t.Errorf("garbage collection has left %q", key) })
		})
	}
}

// carryOut carries out a request of an example. An EraseUser stands for the erasure of all users, and of the stream.
func (c *cluster) carryOut(t *testing.T, m gproto.Message) error {
	switch r := m.(type) {
	case *vipkvpb.SetMembersRequest:
		return c.setMembers(r)
	case *vipkvpb.AmendRequest: // only its lease, for which the range is split and merged again
		c.split(keys.StreamRecord(testTenant, r.Stream, r.Seq+1))
		defer func() { c.splits, c.bytes = nil, []int64{c.bytes[0] + c.bytes[1]} }()
		m = &internalpb.EditRequest{Amend: r}
	case *vipkvpb.AnnotateRequest:
		_, err := c.annotate(r)
		return err
	case *vipkvpb.EraseUserRequest:
		must(t, c.setMembers(removing("s", "ann", "bob")))
		for _, entry := range c.listed(t, "ann", false, 0) {
			loadAnswer[*internalpb.Empty](t, c, &internalpb.DropIndexRequest{User: "ann", Entry: entry})
		}
		c.eraseLeft(t, "ann")
		c.eraseLeft(t, "bob")
		m = &vipkvpb.DeleteStreamRequest{Stream: []byte("s")}
	}
	_, err := c.do(&mvcc.Request{Message: m})
	return err
}

// count returns the number of stored versions of a kind, and of the envelopes in them.
func (c *cluster) count(t *testing.T, kind mvcc.RowKind) (rows, envelopes int) {
	c.store.Each(func(k, v []byte) {
		key, _, _ := keys.ParseData(k)
		if got, _ := mvcc.KindOf(key); got != kind {
			return
		}
		have := len(c.keys.keysIn(v))
		if found, err := mvcc.Envelopes(k, v); err != nil || len(found) != have {
			t.Errorf("%q has %d envelopes, and Envelopes finds %d, %v", key, have, len(found), err)
		}
		rows, envelopes = rows+1, envelopes+have
	})
	return rows, envelopes
}

// checkRotationWaitsFor writes the intent of a transaction with one key, which must hold up a rotation until it commits.
func (c *cluster) checkRotationWaitsFor(t *testing.T, pending gproto.Message) {
	if r, ok := pending.(*vipkvpb.SetMembersRequest); ok {
		x := c.membersTxn(r)
		must(t, x.prewrite())
		for i := range len(x.keys) - 1 { // the intent on the head remains, and has no record
			must(t, x.settleKey(i, x.commit))
		}
		if err := c.rotate(); !isLocked(err) {
			t.Fatalf("a rotation over a member with the old key: %v", err)
		}
		must(t, x.settle(x.commit))
		must(t, c.rotate())
		return
	}
	txn, start := pending.(*vipkvpb.CommitRequest), c.tick(1)
	primary := keys.Routing(routeOf(&mvcc.Request{Tenant: testTenant, Message: txn}).Key)
	_, err := c.do(&mvcc.Request{Message: &internalpb.PrewriteRequest{
		Start: uint64(start), Primary: primary, UntilMs: start.Physical() + 3000, Part: txn}})
	must(t, err)
	if err := c.rotate(); !isLocked(err) {
		t.Fatalf("a rotation over an intent with the old key: %v", err)
	}
	_, err = c.do(&mvcc.Request{Message: &internalpb.SettleRequest{Start: uint64(start), Primary: true,
		Step: internalpb.SettleRequest_STEP_COMMIT, Version: uint64(c.tick(1)), Keys: [][]byte{primary}}})
	must(t, err)
	_, err = c.do(&mvcc.Request{Message: &internalpb.ForgetRequest{
		Transactions: []*internalpb.ForgetRequest_Transaction{{Start: uint64(start), Primary: primary}}}})
	must(t, err)
	must(t, c.rotate())
}
