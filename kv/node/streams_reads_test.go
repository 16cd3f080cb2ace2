package node_test

import (
	"bytes"
	"fmt"
	"testing"
	"time"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
)

// A room spans three ranges. Each node stops in turn, so every range loses its leader.
func TestConversationOverRangesAndLeaders(t *testing.T) {
	c := newCluster(t, 3)
	acme, ctx := c.tenant("acme"), t.Context()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	const batches, perBatch = 8, 50
	send := func(batch int) client.Appended {
		t.Helper()
		records := make([]client.Record, perBatch)
		for i := range records {
			records[i] = client.Record{ClientID: fmt.Sprint(batch, "/", i), Body: fmt.Append(nil, batch*perBatch+i+1)}
		}
		done, err := acme.Append(ctx, "room", records, client.AppendOptions{Remember: 7 * 24 * time.Hour})
		check(err)
		return done
	}
	var times []time.Time
	for batch := range batches {
		times = append(times, time.UnixMilli(proto.Timestamp(send(batch).Version).Physical()))
		c.wait("the next millisecond", func() error {
			w, err := acme.Put(ctx, []byte("clock"), nil, client.PutOptions{})
			if err == nil && proto.Timestamp(w.Version).Physical() <= times[batch].UnixMilli() {
				err = fmt.Errorf("it is still %v", times[batch])
			}
			return err
		})
	}
	for _, seq := range []uint64{120, 260} {
		key := keys.StreamRecord(proto.TenantID(c.tenantID("acme")), []byte("room"), seq)
		at, err := c.admin.Admin().SplitRange(ctx, key)
		if check(err); !bytes.Equal(at, key) {
			t.Fatalf("split at %q, not at record %d", at, seq)
		}
	}
	_, err := acme.Redact(ctx, "room", 101) // keeps its time
	check(err)
	_, err = acme.Truncate(ctx, "room", 30)
	check(err)
	// Six records of 1 MiB, on both sides of the room, do not fit into one answer.
	names := []string{"room", "missing", "a1", "z1", "a2", "z2", "a3", "z3", "room"}
	large := func(name string) []byte { return bytes.Repeat([]byte(name), 1<<19) }
	for _, name := range names[2:8] {
		_, err := acme.Append(ctx, name, []client.Record{{}, {Body: large(name)}}, client.AppendOptions{})
		check(err)
	}
	for node := 1; node <= 3; node++ {
		c.waitReplicated()
		c.stop(node)
		for batch := range batches {
			first := uint64(batch*perBatch + 1)
			if done := send(batch); !done.Duplicate || done.FirstSeq != first {
				t.Errorf("batch %d, sent again: %+v", batch, done)
			}
			next := max(first, 30)
			o := client.ReadOptions{Since: times[batch], Until: times[batch].Add(time.Millisecond), Limit: 30}
			for r, err := range acme.Records(ctx, "room", o) {
				if check(err); r.Seq != next || !r.AppendTime.Equal(times[batch]) {
					t.Fatalf("batch %d: got %+v, want record %d of %v", batch, r, next, times[batch])
				}
				next++
			}
			if next != first+perBatch {
				t.Errorf("batch %d ends before record %d", batch, next)
			}
		}
		last, err := acme.LastRecords(ctx, names)
		if check(err); string(last[0].Record.Body) != "400" || last[8].Head.LastSeq != 400 || last[1].Record != nil {
			t.Errorf("the newest records: %+v, %+v", last[0], last[1])
		}
		for i := 2; i < 8; i++ {
			if r := last[i].Record; r.Seq != 2 || !bytes.Equal(r.Body, large(names[i])) {
				t.Errorf("%s: record %d of %d bytes", names[i], r.Seq, len(r.Body))
			}
		}
		c.start(node)
	}
	page, err := acme.Read(ctx, "room", client.ReadOptions{Since: time.Now().Add(time.Hour)})
	if check(err); len(page.Records) != 0 {
		t.Errorf("%d records from the future", len(page.Records))
	}
}
