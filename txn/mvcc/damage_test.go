package mvcc_test

import (
	"bytes"
	"errors"
	"testing"

	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/storage"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// damageLongest flips the last bit of the longest row that was written at the cluster's time, and has the prefix.
func (c *cluster) damageLongest(t *testing.T, prefix []byte) {
	t.Helper()
	var key, value []byte
	c.store.Each(func(k, v []byte) {
		if row, ts, _ := keys.ParseData(k); ts == c.now && bytes.HasPrefix(row, prefix) && len(v) > len(value) {
			key, value = bytes.Clone(k), bytes.Clone(v)
		}
	})
	if key == nil {
		t.Fatal("there is no such row")
	}
	value[len(value)-1] ^= 1
	var b storage.Batch
	b.Set(key, value)
	must(t, c.store.Apply(&b))
}

func isIntegrity(err error) bool {
	_, ok := errors.AsType[*rpcerr.IntegrityError](err)
	return ok
}

func TestADamagedRecordWithLabelsIsRedactedAndErased(t *testing.T) {
	s := []byte("s")
	for name, remove := range map[string]func(*cluster) error{
		"redaction": func(c *cluster) error {
			_, err := c.do(&mvcc.Request{Message: &vipkvpb.RedactRequest{Stream: s, Seq: 2}})
			return err
		},
		"erasure": func(c *cluster) error {
			r := &internalpb.EraseSenderRequest{Stream: s, User: "ann", FromSeq: 1, ErasedAt: uint64(c.tick(1))}
			return c.run(mvcc.NewErasePlan(testTenant, r, 10), func() {})
		},
	} {
		c := withMembers(t, "ann", "bob")
		c.carryOutAll(t, &vipkvpb.SendRequest{Stream: s, User: "ann", Body: []byte("text"), Options: mentioning(1).Options})
		c.damageLongest(t, keys.StreamRecord(testTenant, s, 2))
		history := &vipkvpb.HistoryRequest{Stream: s, User: "bob", AfterSeq: 1}
		if _, err := ask[*vipkvpb.HistoryResponse](c, history); !isIntegrity(err) {
			t.Fatalf("the damaged record is read with %v", err)
		}
		if err := remove(c); err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		page, err := ask[*vipkvpb.HistoryResponse](c, history)
		if must(t, err); len(page.Records) != 1 || page.Records[0].State != vipkvpb.RecordState_RECORD_REDACTED {
			t.Errorf("after the %s, the page is %v", name, page)
		}
	}
}

func TestADamagedStateFailsOnlyItsOwnMember(t *testing.T) {
	c, s := withMembers(t, "ann", "bob", "cy"), []byte("s")
	c.carryOutAll(t, &vipkvpb.SetStateRequest{Stream: s, User: "bob", Data: bytes.Repeat([]byte("draft"), 100)})
	c.damageLongest(t, keys.StreamPrefix(testTenant, s))
	c.carryOutAll(t, mentioning(0, "bob", "cy"))
	if cy := c.stateOf(t, "cy"); len(cy.GetNotices()) != 1 {
		t.Errorf("cy has %v, want a notice", cy)
	}
	if _, err := ask[*vipkvpb.HistoryResponse](c, &vipkvpb.HistoryRequest{Stream: s, User: "bob"}); !isIntegrity(err) {
		t.Errorf("bob reads his damaged state with %v", err)
	}
}

func TestSetStateReplacesADamagedState(t *testing.T) {
	c, s := withMembers(t, "bob"), []byte("s")
	c.carryOutAll(t, &vipkvpb.SetStateRequest{Stream: s, User: "bob", Data: bytes.Repeat([]byte("draft"), 100)})
	c.damageLongest(t, keys.StreamPrefix(testTenant, s))
	c.carryOutAll(t, &vipkvpb.SetStateRequest{Stream: s, User: "bob", Muted: new(true)})
	if bob := c.stateOf(t, "bob"); !bob.Muted || len(bob.Data) > 0 {
		t.Errorf("bob has %v, want a new state", bob)
	}
}

func TestADamagedAnnotationIsErased(t *testing.T) {
	c, s := withMembers(t, "ann", "bob"), []byte("s")
	c.carryOutAll(t, &vipkvpb.AnnotateRequest{Stream: s, User: "bob", Seq: 1, Value: bytes.Repeat([]byte("x"), 256)})
	c.damageLongest(t, keys.StreamPrefix(testTenant, s))
	history := &vipkvpb.HistoryRequest{Stream: s, User: "ann", Annotations: true}
	if _, err := ask[*vipkvpb.HistoryResponse](c, history); !isIntegrity(err) {
		t.Fatalf("the damaged annotation is read with %v", err)
	}
	r := &internalpb.EraseSenderRequest{Stream: s, User: "bob", FromSeq: 1, ErasedAt: uint64(c.tick(1))}
	must(t, c.run(mvcc.NewErasePlan(testTenant, r, 10), func() {}))
	page, err := ask[*vipkvpb.HistoryResponse](c, history)
	if must(t, err); len(page.Records) != 1 || len(page.Records[0].Annotations.GetItems()) > 0 {
		t.Errorf("after the erasure, the page is %v", page)
	}
}
