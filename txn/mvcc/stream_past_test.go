package mvcc_test

import (
	"testing"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// The numbers of a stream that was removed begin at 1 again. A late command of the purge must not take them for the old.
func TestLatePurgeSparesANewStream(t *testing.T) {
	c, name := newCluster(), []byte("s")
	many := &vipkvpb.AppendRequest{Stream: name}
	for range 1000 {
		many.Records = append(many.Records, &vipkvpb.Record{Body: []byte("old")})
	}
	must := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	for range 11 { // more than one command deletes
		must(c.do(&mvcc.Request{Message: &vipkvpb.AppendRequest{Stream: name, Records: many.Records}}))
	}
	must(c.do(&mvcc.Request{Message: &vipkvpb.DeleteStreamRequest{Stream: name}}))
	var late []mvcc.Step
	for range 2 { // the head goes in the second walk
		w := mvcc.NewWalk(c.tick(hourMillis))
		for done := false; !done; {
			var err error
			done, err = c.collect(0, w, 1)
			must(nil, err)
			for _, p := range w.Truncations() {
				must(nil, c.run(p, func() {
					if step, ok := p.Next(); ok {
						late = append(late, step)
					}
				}))
			}
		}
	}
	if got, err := c.append(withIDs("s", "new")); err != nil || got.FirstSeq != 1 || len(late) == 0 {
		t.Fatalf("the new stream: %v, %v, after %d continuations", got, err, len(late))
	}
	must(c.step(late[0]))
	resp, err := c.do(&mvcc.Request{Message: &vipkvpb.ReadRequest{Stream: name}})
	if records := mvcc.AnswerOf[*vipkvpb.ReadResponse](resp).GetRecords(); err != nil || len(records) != 1 {
		t.Fatalf("the new stream has %d records, %v", len(records), err)
	}
}
