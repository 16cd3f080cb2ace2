package mvcc_test

import (
	"fmt"
	"testing"

	"pgregory.net/rapid"

	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/storage"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// A batch leaves the same bytes as a Truncate of each stream, so watches, backups and journals cannot tell them apart.
func TestExpiryWritesWhatTruncatesWrite(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		const keepMs = 60_000
		batched, single, times := newCluster(), newCluster(), map[string][]int64{}
		batched.lifecycle, single.lifecycle = true, true
		for id := range rapid.Uint64Range(1, 12).Draw(t, "appends") {
			name, count := string(drawName(t)), rapid.IntRange(1, 3).Draw(t, "records")
			for _, c := range []*cluster{batched, single} {
				r := records(name, count)
				r.RequestId = requestID(id, c.now.Physical())
				_, err := c.append(r)
				fatalIf(t, err)
			}
			for range count {
				times[name] = append(times[name], batched.now.Physical())
			}
		}
		now := batched.tick(keepMs - rapid.Int64Range(-1, 12).Draw(t, "early"))
		resp, err := batched.eval(0, now, &mvcc.Request{Tenant: testTenant,
			Message: &internalpb.ExpiryRequest{DefaultKeepMs: keepMs, Truncate: true, Streams: [][]byte{[]byte("a"), []byte("b")}}})
		fatalIf(t, err)
		for _, got := range mvcc.AnswerOf[*internalpb.ExpiryResponse](resp).Streams {
			floor, dueMs := uint64(1), int64(0)
			for _, at := range times[string(got.Stream)] {
				if now.Physical()-at <= keepMs {
					dueMs = at + keepMs + 1
					break
				}
				floor++
			}
			if got.DueMs != dueMs || got.Truncated != (floor > 1) || got.Skipped {
				t.Fatalf("%v, want the floor %d and the time %d", got, floor, dueMs)
			}
			_, err := single.eval(0, now, &mvcc.Request{Tenant: testTenant, Message: &vipkvpb.TruncateRequest{Stream: got.Stream, BeforeSeq: floor}})
			fatalIf(t, err)
		}
		if got, want := batched.allRows(), single.allRows(); got != want {
			t.Fatalf("got\n%swant\n%s", got, want)
		}
	})
}

func (c *cluster) allRows() (text string) {
	c.store.Each(func(k, v []byte) { text += fmt.Sprintf("%q %x\n", k, v) })
	return text
}

func TestBatchSkipsDamagedAndLockedStreams(t *testing.T) {
	c, req := newCluster(), &internalpb.ExpiryRequest{DefaultKeepMs: 60_000, Truncate: true}
	for _, name := range []string{"damaged", "locked", "sound"} {
		done, err := c.append(records(name, 1))
		must(t, err)
		if req.Streams = append(req.Streams, []byte(name)); name == "damaged" {
			var b storage.Batch
			b.Delete(keys.Version(keys.StreamRecord(testTenant, []byte(name), done.FirstSeq), c.now))
			must(t, c.store.Apply(&b))
			c.bytes[0] = c.store.Bytes(nil, nil)
		}
	}
	now := c.tick(hourMillis)
	_, err := c.do(&mvcc.Request{Message: &internalpb.PrewriteRequest{Start: uint64(now), Primary: []byte("kp"), UntilMs: now.Physical() + 1000,
		Part: &vipkvpb.CommitRequest{RequestId: requestID(1, now.Physical()), Appends: []*vipkvpb.AppendRequest{records("locked", 1)}}}})
	must(t, err)
	resp, err := ask[*internalpb.ExpiryResponse](c, req)
	if must(t, err); !resp.Streams[0].Skipped || !resp.Streams[1].Skipped || !resp.Streams[2].Truncated {
		t.Error(resp)
	}
}

func TestPurgesShareCommands(t *testing.T) {
	c := newCluster()
	c.lifecycle = true
	const streams = mvcc.BatchStreamsMax + 2
	for i := range streams {
		_, err := c.append(records(fmt.Sprint(i), 2))
		must(t, err)
		_, err = c.truncate(&vipkvpb.TruncateRequest{Stream: fmt.Append(nil, i), BeforeSeq: 2})
		must(t, err)
	}
	before, rows := c.steps, 0
	c.walkAll(t, mvcc.NewWalk(c.tick(hourMillis)))
	if c.store.Each(func(_, _ []byte) { rows++ }); c.steps-before != 2 || rows != 2*streams {
		t.Errorf("%d commands have left %d rows", c.steps-before, rows)
	}
}

// walkAll completes a walk of the first range.
func (c *cluster) walkAll(t *testing.T, w *mvcc.Walk) {
	for done := false; !done; {
		var err error
		done, err = c.collect(0, w, 1)
		must(t, err)
		must(t, c.run(w.Purges(), nil))
		for _, plan := range w.Truncations() {
			must(t, c.run(plan, nil))
		}
	}
}
