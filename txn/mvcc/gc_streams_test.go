package mvcc_test

import (
	"slices"
	"testing"

	"github.com/vipkv/vipkv/proto/keys"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// A Truncate stops after its first command. Walks remove the records that it has left, and later the expired ids.
func TestWalkFindsGarbageOfStreams(t *testing.T) {
	for _, tc := range []struct{ records, splitAt uint64 }{{12_000, 0}, {1000, 500}} {
		c, name := newCluster(), []byte("s")
		check := func(err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		appendMany := func(id uint64) {
			r := &vipkvpb.AppendRequest{Stream: name, RequestId: requestID(id, c.tick(1).Physical())}
			r.Records = slices.Repeat([]*vipkvpb.Record{{Body: []byte("body")}}, 1000)
			_, err := c.append(r)
			check(err)
		}
		for id := range tc.records / 1000 {
			appendMany(id)
		}
		if tc.splitAt != 0 && !c.split(keys.StreamRecord(testTenant, name, tc.splitAt)) {
			t.Fatal("no split")
		}
		_, err := c.do(&mvcc.Request{Message: &vipkvpb.TruncateRequest{Stream: name, BeforeSeq: tc.records + 1}})
		check(err)
		walk := func(millis int64, fail bool) (rows uint64) {
			for w, done := mvcc.NewWalk(c.tick(millis)), false; !done; {
				done, err = c.collect(len(c.bytes)-1, w, 1)
				check(err)
				for _, plan := range w.Truncations() {
					if fail {
						w.DiscardProgress()
					} else {
						check(c.run(plan, nil))
					}
				}
			}
			c.store.Each(func(_, _ []byte) { rows++ })
			return rows
		}
		failed, withIDs, last := walk(1, true), walk(1, false), walk(3600_000, false)
		if failed < 499 || withIDs != 1+tc.records/1000 || last != 1 {
			t.Errorf("%+v: the walks have left %d, %d and %d rows", tc, failed, withIDs, last)
		}
		c.tick(3600_000) // away from the safe point
		appendMany(99)
	}
}
