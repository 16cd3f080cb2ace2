package mvcc_test

import (
	"math"
	"strings"
	"testing"

	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
)

func (c *cluster) add(key string, by int64, id *vipkvpb.RequestId) (*vipkvpb.NumberResponse, error) {
	resp, err := c.do(&mvcc.Request{Message: &vipkvpb.AddRequest{Key: []byte(key), By: by, RequestId: id}})
	return mvcc.AnswerOf[*vipkvpb.NumberResponse](resp), err
}

func (c *cluster) setMax(key string, n int64, id *vipkvpb.RequestId) (*vipkvpb.NumberResponse, error) {
	resp, err := c.do(&mvcc.Request{Message: &vipkvpb.SetMaxRequest{Key: []byte(key), Value: n, RequestId: id}})
	return mvcc.AnswerOf[*vipkvpb.NumberResponse](resp), err
}

func TestNumbers(t *testing.T) {
	c := newCluster()
	mustPut(t, c, put("text", "seven"))
	expires := put("expires", "5")
	expires.TtlMs = 1000
	mustPut(t, c, expires)
	want := func(what string, got *vipkvpb.NumberResponse, err error, value int64) {
		t.Helper()
		if err != nil || got.Value != value || got.Duplicate {
			t.Errorf("%s: %v, %v; want %d", what, got, err, value)
		}
	}
	got, err := c.add("n", 0, nil)
	want("nothing added to nothing", got, err, 0)
	if _, exists := c.versions(0)["   \x07kn"]; exists || got.GetVersion() != 0 {
		t.Errorf("a number that stayed 0 was written: %v", got)
	}
	got, err = c.add("n", 3, nil)
	want("3", got, err, 3)
	got, err = c.add("n", -5, nil)
	want("3-5", got, err, -2)
	version := got.GetVersion()
	got, err = c.setMax("n", -7, nil)
	want("max(-2, -7)", got, err, -2)
	if got.GetVersion() != version {
		t.Errorf("a number that stayed the same was written: %v", got)
	}
	got, err = c.setMax("n", 9, nil)
	want("max(-2, 9)", got, err, 9)
	for _, by := range []int64{math.MaxInt64, math.MaxInt64 - 8} {
		if got, err := c.add("n", by, nil); !isA[*rpcerr.NotNumberError](err) {
			t.Errorf("9 + %d: %v, %v", by, got, err)
		}
	}
	if got, err := c.add("text", 1, nil); !isA[*rpcerr.NotNumberError](err) {
		t.Errorf("add to text: %v, %v", got, err)
	}
	got, err = c.add("expires", 1, nil)
	want("add to a value with a time to live", got, err, 6)
	c.tick(1000)
	got, err = c.add("expires", 1, nil)
	want("after the time to live", got, err, 1)
}

// A repeated request must not count twice. It returns what its first attempt returned.
func TestRepeatedAdd(t *testing.T) {
	c := newCluster()
	id := requestID(1, issuedNow(c))
	first, err := c.add("n", 3, id)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := c.add("n", 10, requestID(2, issuedNow(c))); err != nil {
		t.Fatal(err)
	}
	again, err := c.add("n", 3, id)
	if err != nil || !again.Duplicate || again.Value != 3 || again.Version != first.Version {
		t.Errorf("again: %v, %v; at first %v", again, err, first)
	}
	if got, err := c.add("n", 4, id); !isA[*rpcerr.RequestReusedError](err) {
		t.Errorf("another request with the same id: %v, %v", got, err)
	}
	if got, err := c.get("n", 0); err != nil || string(got.Value) != "13" {
		t.Errorf("in the end: %v, %v", got, err)
	}
}

// The first attempt of a SetMax is delayed, and its retry finds a greater number. The first attempt arrives after
// another write has lowered the number.
func TestAnsweredSetMaxDoesNotRaiseTheNumberLater(t *testing.T) {
	for _, before := range []string{"9", ""} {
		c := newCluster()
		if before != "" {
			mustPut(t, c, put("n", before))
		}
		id := requestID(1, issuedNow(c))
		if _, err := c.setMax("n", -1, id); err != nil {
			t.Fatal(err)
		}
		mustPut(t, c, put("n", "-5"))
		if late, err := c.setMax("n", -1, id); err != nil || !late.Duplicate {
			t.Errorf("the delayed attempt: %v, %v", late, err)
		}
		if got, err := c.get("n", 0); err != nil || string(got.Value) != "-5" {
			t.Errorf("in the end: %v, %v", got, err)
		}
	}
}

func issuedNow(c *cluster) int64 { return c.now.Physical() }

// Leading zeros must not let a small Commit decrypt a large value for each of its mutations.
func TestLongValueIsNoNumber(t *testing.T) {
	c, r := newCluster(), &vipkvpb.CommitRequest{}
	for _, key := range []string{"a", "b", "c"} {
		mustPut(t, c, put(key, strings.Repeat("0", mvcc.MaxValueBytes)))
		r.Mutations = append(r.Mutations, &vipkvpb.Mutation{Key: []byte(key), Number: &vipkvpb.Mutation_Add{Add: 1}})
	}
	if _, err := c.commit(r); !isA[*rpcerr.NotNumberError](err) || c.opened != 1 {
		t.Errorf("%d values were decrypted: %v", c.opened, err)
	}
}
