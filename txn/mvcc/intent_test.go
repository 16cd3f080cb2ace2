package mvcc_test

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/rpcerr"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// transaction sends the commands of one transaction to the only range of a cluster. Its primary key is "a".
type transaction struct {
	*cluster
	t     *testing.T
	start proto.Timestamp
}

func (c *cluster) transaction(t *testing.T) transaction { return transaction{c, t, c.tick(1)} }

func routing(key string) []byte { return keys.Routing(keys.Plain(testTenant, []byte(key))) }

// prewrite writes intents with the same value on keys, which are single letters.
func (x transaction) prewrite(letters, value string) (*internalpb.PrewriteResponse, error) {
	r := &internalpb.PrewriteRequest{Start: uint64(x.start), Primary: routing("a"),
		UntilMs: x.start.Physical() + 3000, Part: &vipkvpb.CommitRequest{}}
	for _, k := range strings.Split(letters, "") {
		r.Part.Mutations = append(r.Part.Mutations, &vipkvpb.Mutation{Key: []byte(k), Value: []byte(value)})
	}
	resp, err := x.do(&mvcc.Request{Message: r})
	return mvcc.AnswerOf[*internalpb.PrewriteResponse](resp), err
}

// lock prewrites keys, twice, and returns the timestamp of the intents.
func (x transaction) lock(letters, value string) proto.Timestamp {
	x.t.Helper()
	first, err := x.prewrite(letters, value)
	if err != nil || first.Aborted || first.Written == 0 {
		x.t.Fatalf("prewrite %s: %v, %v", letters, first, err)
	}
	if again, err := x.prewrite(letters, value); err != nil || again.Written != first.Written {
		x.t.Fatalf("prewrite %s again: %v, %v; at first %v", letters, again, err, first)
	}
	return proto.Timestamp(first.Written)
}

func (x transaction) settle(
	step internalpb.SettleRequest_Step, commit proto.Timestamp, primary bool, letters string,
) *internalpb.SettleResponse {
	x.t.Helper()
	r := &internalpb.SettleRequest{Step: step, Start: uint64(x.start), Version: uint64(commit), Primary: primary}
	for _, k := range strings.Split(letters, "") {
		r.Keys = append(r.Keys, routing(k))
	}
	resp, err := x.do(&mvcc.Request{Message: r})
	if err != nil {
		x.t.Fatalf("%s of %s: %v", step, letters, err)
	}
	return mvcc.AnswerOf[*internalpb.SettleResponse](resp)
}

// forget lists the transaction twice, as a node does that has both coordinated and recovered it.
func (x transaction) forget() {
	x.t.Helper()
	r, own := &internalpb.ForgetRequest{}, &internalpb.ForgetRequest_Transaction{Primary: routing("a"), Start: uint64(x.start)}
	r.Transactions = append(r.Transactions, own, own)
	if _, err := x.do(&mvcc.Request{Message: r}); err != nil {
		x.t.Fatalf("forget: %v", err)
	}
}

func (x transaction) check(letters string) *internalpb.SettleResponse {
	return x.settle(internalpb.SettleRequest_STEP_CHECK, 0, letters == "a", letters)
}

func (x transaction) abort(letters string) *internalpb.SettleResponse {
	return x.settle(internalpb.SettleRequest_STEP_ABORT, 0, letters == "a", letters)
}

func (x transaction) commit(at proto.Timestamp, letters string) *internalpb.SettleResponse {
	return x.settle(internalpb.SettleRequest_STEP_COMMIT, at, letters == "a", letters)
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func isLocked(err error) bool {
	var locked *mvcc.LockedError
	return errors.As(err, &locked)
}

// mustRead checks the newest values of keys.
func (c *cluster) mustRead(t *testing.T, want map[string]string) {
	t.Helper()
	for key, value := range want {
		got, err := c.get(key, 0)
		if err != nil || string(got.Value) != value {
			t.Errorf("%s: %v, %v; want %q", key, got, err, value)
		}
	}
}

func TestIntentLocksItsKey(t *testing.T) {
	c := newCluster()
	old := mustPut(t, c, put("b", "old"))
	before := c.tick(1)
	x := c.transaction(t)
	x.lock("ab", "new")
	var locked *mvcc.LockedError
	_, err := c.get("b", 0)
	if !errors.As(err, &locked) || locked.Start != x.start || string(locked.Primary) != string(routing("a")) {
		t.Fatalf("a read of the newest version: %v", err)
	}
	if got, err := c.get("b", uint64(before)); err != nil || got.Version != uint64(old) {
		t.Errorf("a read below the intent: %v, %v", got, err)
	}
	for _, reverse := range []bool{false, true} {
		if _, err := c.scan(&vipkvpb.ScanRequest{Reverse: reverse}); !isLocked(err) {
			t.Errorf("a scan, reverse %v: %v", reverse, err)
		}
		got, err := c.scan(&vipkvpb.ScanRequest{Reverse: reverse, At: uint64(before)})
		if err != nil || len(got.Items) != 1 || string(got.Items[0].Value) != "old" {
			t.Errorf("a scan below the intent, reverse %v: %v, %v", reverse, got, err)
		}
	}
	if _, err := c.put(put("b", "other")); !isLocked(err) {
		t.Errorf("a write: %v", err)
	}
	if _, err := c.transaction(t).prewrite("b", "other"); !isLocked(err) {
		t.Errorf("another transaction: %v", err)
	}
}

func TestCommittedTransaction(t *testing.T) {
	c := newCluster()
	mustPut(t, c, put("b", "old"))
	x := c.transaction(t)
	at := x.lock("ab", "new")
	x.check("ab")
	for range 2 {
		if got := x.commit(at, "a"); got.Committed != uint64(at) || len(got.Others) != 0 {
			t.Fatalf("commit of the primary key: %v", got)
		}
	}
	if got := x.abort("a"); got.Committed != uint64(at) || got.Aborted {
		t.Errorf("an abort after the commit: %v", got)
	}
	for range 2 {
		x.commit(at, "b")
	}
	c.mustRead(t, map[string]string{"a": "new", "b": "new"})
	if late, err := x.prewrite("ab", "new"); err != nil || !late.Aborted {
		t.Errorf("a late prewrite: %v, %v", late, err)
	}
	x.forget()
	if got := x.check("a"); !got.Aborted || got.Committed != 0 {
		t.Errorf("after the end: %v", got)
	}
	if late, err := x.prewrite("ab", "new"); err != nil || !late.Aborted {
		t.Errorf("a prewrite after the end: %v, %v", late, err)
	}
	c.mustRead(t, map[string]string{"a": "new", "b": "new"})
}

func TestAbortedTransaction(t *testing.T) {
	c := newCluster()
	mustPut(t, c, put("b", "old"))
	for _, locked := range []bool{true, false} { // false: the abort overtakes the prewrite
		x := c.transaction(t)
		if locked {
			x.lock("ab", "new")
		}
		for range 2 {
			if got := x.abort("a"); !got.Aborted {
				t.Errorf("locked %v: abort: %v", locked, got)
			}
		}
		x.abort("b")
		if got := x.commit(c.tick(1), "a"); got.Committed != 0 || !got.Aborted {
			t.Errorf("locked %v: a commit after the abort: %v", locked, got)
		}
		if late, err := x.prewrite("ab", "new"); err != nil || !late.Aborted {
			t.Errorf("locked %v: a late prewrite: %v, %v", locked, late, err)
		}
		for _, reverse := range []bool{false, true} {
			got, err := c.scan(&vipkvpb.ScanRequest{Reverse: reverse})
			if err != nil || len(got.Items) != 1 || string(got.Items[0].Value) != "old" {
				t.Errorf("locked %v: after the abort, reverse %v: %v, %v", locked, reverse, got, err)
			}
		}
	}
}

// Others may end a transaction when its time has passed. So a prewrite that comes then must not succeed.
func TestPrewriteAfterItsTime(t *testing.T) {
	c := newCluster()
	x := c.transaction(t)
	c.tick(3001)
	if late, err := x.prewrite("ab", "new"); err != nil || !late.Aborted {
		t.Errorf("%v, %v", late, err)
	}
	if got := x.check("b"); !got.Aborted {
		t.Errorf("the late prewrite has written an intent: %v", got)
	}
}

// A late prewrite may lock a key that has a newer version by now. To settle it must not change the key.
func TestStrayIntent(t *testing.T) {
	c := newCluster()
	x := c.transaction(t)
	at := x.lock("ab", "1")
	x.commit(at, "a")
	x.commit(at, "b")
	mustPut(t, c, put("b", "2"))
	if stray, err := x.prewrite("b", "1"); err != nil || stray.Aborted {
		t.Fatalf("the late prewrite: %v, %v", stray, err)
	}
	x.commit(at, "b")
	c.mustRead(t, map[string]string{"a": "1", "b": "2"})
}

func TestPrewriteChecksConditions(t *testing.T) {
	c := newCluster()
	mustPut(t, c, put("a", "old"))
	x := c.transaction(t)
	r := &internalpb.PrewriteRequest{Start: uint64(x.start), Primary: routing("a"), UntilMs: x.start.Physical() + 9,
		Part: &vipkvpb.CommitRequest{
			Conditions: []*vipkvpb.Condition{{Key: []byte("a"), Version: 1}},
			Mutations:  []*vipkvpb.Mutation{{Key: []byte("a")}}}}
	if resp, err := c.do(&mvcc.Request{Message: r}); !isA[*rpcerr.ConditionFailedError](err) {
		t.Errorf("%v, %v", resp, err)
	}
	c.mustRead(t, map[string]string{"a": "old"})
}

// The version that an intent becomes inherits the key's ahead, which the detection of repeated requests needs (I6).
func TestCommittedIntentCarriesAhead(t *testing.T) {
	c := newCluster()
	r := put("a", "v")
	r.RequestId = requestID(1, c.now.Physical()+900)
	first := mustPut(t, c, r)
	c.tick(500)
	x := c.transaction(t)
	x.commit(x.lock("a", "new"), "a")
	again, err := c.put(r)
	if err != nil || !again.Duplicate || again.Version != uint64(first) {
		t.Fatalf("%v, %v", again, err)
	}
}

// The mark of an aborted transaction hid that a request id of the key was issued ahead of its version. After the next
// transaction, a retry of that request was carried out again.
func TestRetryIsRecognisedAfterAnAbortedTransaction(t *testing.T) {
	c := newCluster()
	r := put("a", "old")
	r.RequestId = requestID(1, c.now.Physical()+900)
	first := mustPut(t, c, r)
	c.transaction(t).abort("a")
	x := c.transaction(t)
	x.commit(x.lock("a", "new"), "a")
	if again, err := c.put(r); err != nil || !again.Duplicate || again.Version != uint64(first) {
		t.Fatalf("%v, %v", again, err)
	}
	c.mustRead(t, map[string]string{"a": "new"})
}

// A commit was refused for a large span although nothing had changed there. A commit with 1000 such spans kept a
// processor busy for many seconds.
func TestLargeUnchangedSpans(t *testing.T) {
	c := newCluster()
	many := &vipkvpb.CommitRequest{}
	for i := range 70_000 {
		many.Mutations = append(many.Mutations, &vipkvpb.Mutation{Key: fmt.Appendf(nil, "k%d", i)})
	}
	_, err := c.commit(many)
	must(t, err)
	all := &vipkvpb.Unchanged{Since: uint64(c.tick(1))}
	r := &vipkvpb.CommitRequest{Unchanged: []*vipkvpb.Unchanged{all}}
	_, err = c.commit(r)
	must(t, err)
	r.Unchanged = slices.Repeat(r.Unchanged, 4)
	if _, err := c.commit(r); !isA[*rpcerr.TooLargeError](err) {
		t.Errorf("four spans with 70,000 keys each: %v", err)
	}
}

// The search for an earlier attempt looked at the first append of a part that had neither mutations nor appends.
func TestPrewriteOfConditionsWithIDDoesNotPanic(t *testing.T) {
	x := newCluster().transaction(t)
	id := make([]byte, 16) // a UUIDv7 that was issued at the start of the transaction
	binary.BigEndian.PutUint64(id, uint64(x.start.Physical())<<16|0x7000)
	id[8] = 0x80
	_, err := x.do(&mvcc.Request{Message: &internalpb.PrewriteRequest{
		Start: uint64(x.start), Primary: routing("a"), UntilMs: x.start.Physical() + 3000,
		Part: &vipkvpb.CommitRequest{RequestId: &vipkvpb.RequestId{Id: id},
			Conditions: []*vipkvpb.Condition{{Key: []byte("b")}}},
	}})
	if err == nil {
		t.Error("the prewrite was accepted")
	}
}
