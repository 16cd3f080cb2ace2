package mvcc_test

import (
	"bytes"
	"math"
	"slices"
	"testing"

	gproto "google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/label"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/storage"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// replying returns a quiet reply in the stream s.
func replying(user string, root uint64, labels ...string) *vipkvpb.SendRequest {
	return &vipkvpb.SendRequest{Stream: []byte("s"), User: user, Body: []byte("reply"),
		Options: &vipkvpb.SendOptions{Quiet: true, Labels: append(labels, label.Thread(root))}}
}

func (c *cluster) mustDo(t rapid.TB, r gproto.Message) {
	t.Helper()
	_, err := ask[gproto.Message](c, r)
	check(t, err)
}

// countReplies counts the replies to records of the stream s as a gateway does.
func (c *cluster) countReplies(t rapid.TB, roots ...uint64) (threads map[uint64]*vipkvpb.Thread, work uint32) {
	threads = map[uint64]*vipkvpb.Thread{}
	for _, root := range roots {
		threads[root] = &vipkvpb.Thread{}
	}
	search := &internalpb.RecordSearch{Stream: []byte("s"), Reverse: true, NarrowTo: roots,
		Spans: []*internalpb.SeqSpan{{Lo: 1, Hi: math.MaxInt64}}}
	for len(search.Spans) > 0 {
		resp, err := ask[*internalpb.RepliesResponse](c, &internalpb.RepliesRequest{Search: search, Roots: roots})
		check(t, err)
		for _, part := range resp.Threads {
			mvcc.AddReplies(threads[part.Root], part)
		}
		search.Spans, search.NarrowTo, work = resp.Spans, nil, work+resp.Work
	}
	return threads, work
}

// filtered returns the numbers of the records of the stream s that a filter selects.
func (c *cluster) filtered(t rapid.TB, r *internalpb.FilterRequest, reverse bool, end uint64) (seqs []uint64) {
	r.Search = &internalpb.RecordSearch{Stream: []byte("s"), Reverse: reverse, Spans: []*internalpb.SeqSpan{{Lo: 1, Hi: end}}}
	if root := label.Root(r.Filter.Label); root != 0 {
		r.Search.NarrowTo = []uint64{root}
	}
	for len(r.Search.Spans) > 0 {
		resp, err := ask[*internalpb.FilterResponse](c, r)
		check(t, err)
		for _, rec := range resp.Records {
			seqs = append(seqs, rec.Seq)
		}
		r.Search.Spans, r.Search.NarrowTo = resp.Spans, nil
	}
	return seqs
}

func TestThreadsAcrossRanges(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		c, s, last := newCluster(), []byte("s"), uint64(1)
		check(t, c.setMembers(adding("s", "ann")))
		replies, recalled := map[uint64][]uint64{1: nil}, map[uint64]bool{}
		roots := []uint64{1}
		t.Repeat(map[string]func(*rapid.T){
			"talk": func(t *rapid.T) {
				n := rapid.IntRange(1, 150).Draw(t, "records")
				c.mustDo(t, records("s", n))
				last += uint64(n)
				roots = append(roots, last)
			},
			"reply": func(t *rapid.T) {
				root := rapid.SampledFrom(roots).Draw(t, "root")
				c.mustDo(t, replying("ann", root, "secret"))
				last++
				replies[root] = append(replies[root], last)
			},
			"recall": func(t *rapid.T) {
				if list := replies[rapid.SampledFrom(roots).Draw(t, "root")]; len(list) > 0 {
					seq := rapid.SampledFrom(list).Draw(t, "reply")
					_, err := c.redact(&vipkvpb.RedactRequest{Stream: s, Seq: seq})
					check(t, err)
					recalled[seq] = true
				}
			},
			"split": func(t *rapid.T) { c.split(keys.StreamRecord(testTenant, s, rapid.Uint64Range(1, last).Draw(t, "at"))) },
		})
		threads, _ := c.countReplies(t, roots...)
		for _, root := range roots {
			want := slices.Clone(replies[root])
			counted := slices.DeleteFunc(slices.Clone(want), func(seq uint64) bool { return recalled[seq] })
			if got := threads[root]; int(got.Replies) != len(counted) || got.LastReplySeq != slices.Max(append(counted, 0)) {
				t.Fatalf("the thread of %d is %v, want the replies %v", root, got, counted)
			}
			r := &internalpb.FilterRequest{Filter: &vipkvpb.HistoryFilter{Label: label.Thread(root)},
				Limit: rapid.Uint32Range(0, 3).Draw(t, "limit"), MaxBytes: rapid.Uint32Range(0, 100).Draw(t, "bytes")}
			reverse := rapid.Bool().Draw(t, "reverse")
			if reverse {
				slices.Reverse(want)
			}
			if got := c.filtered(t, r, reverse, last+1); !slices.Equal(got, want) {
				t.Fatalf("the replies to %d are %v, want %v", root, got, want)
			}
		}
	})
}

// rowsOf returns the number and the size of the stored rows of a kind.
func (c *cluster) rowsOf(name string) (rows, size int) {
	c.store.Each(func(k, v []byte) {
		key, _, _ := keys.ParseData(k)
		if kind, _ := mvcc.KindOf(key); kind.Name == name {
			rows, size = rows+1, size+len(v)
		}
	})
	return rows, size
}

func TestACountSkipsTheRecordsBetweenReplies(t *testing.T) {
	c := withMembers(t, "ann")
	const replies, between = 100, 200 // more places than a row holds
	for i := 1; i <= replies; i++ {
		c.mustDo(t, records("s", between))
		c.mustDo(t, replying("ann", 1))
		if threads, work := c.countReplies(t, 1); i == 20 && work > 20*32 || int(threads[1].Replies) != i {
			t.Fatalf("after %d replies, got %v for the work %d", i, threads[1], work)
		}
	}
	if rows, size := c.rowsOf("places of replies"); rows != 1 || size > 200 {
		t.Errorf("the places take %d rows with %d bytes", rows, size)
	}
	if _, work := c.countReplies(t, 300, 301); work != 0 {
		t.Errorf("records without replies cost the work %d", work)
	}
}

func TestPurgesDeleteThePlacesOfReplies(t *testing.T) {
	c := withMembers(t, "ann")
	c.lifecycle = true
	c.mustDo(t, records("s", 600))
	for _, root := range []uint64{1, 300, 550} {
		c.mustDo(t, replying("ann", root))
	}
	_, err := c.truncate(&vipkvpb.TruncateRequest{Stream: []byte("s"), BeforeSeq: 520})
	must(t, err)
	c.mustDo(t, replying("ann", 1)) // its root is gone
	c.collectAt(t, c.tick(weekMillis), func() {})
	if rows, _ := c.rowsOf("places of replies"); rows != 1 {
		t.Errorf("%d rows are left, want that of record 550", rows)
	}
	r := &internalpb.FilterRequest{Filter: &vipkvpb.HistoryFilter{Label: label.Thread(1)}}
	if got := c.filtered(t, r, false, 1000); !slices.Equal(got, []uint64{602, 605}) {
		t.Errorf("the replies to a truncated record are %v", got)
	}
}

func TestAReplyNeedsItsRoot(t *testing.T) {
	c := withMembers(t, "ann")
	if _, err := ask[*vipkvpb.SendResponse](c, replying("ann", 2)); !isA[*rpcerr.StreamConflictError](err) {
		t.Errorf("a reply to itself: %v", err)
	}
	if _, err := ask[*vipkvpb.SendResponse](c, replying("eve", 2)); !isA[*rpcerr.NotMemberError](err) {
		t.Errorf("a stranger learns of the last number: %v", err)
	}
}

func TestRepliesCountAfterTheLossOfTheirTail(t *testing.T) {
	for _, lost := range []bool{true, false} {
		c := withMembers(t, "ann")
		c.mustDo(t, replying("ann", 1))
		var tail storage.Reader // none, or an old one
		if !lost {
			tail = c.store.NewView()
		}
		c.mustDo(t, records("s", 300))
		c.mustDo(t, replying("ann", 1))
		c.mustDo(t, replying("ann", 290))
		c.mustDo(t, records("s", 300))
		c.split(keys.StreamRecord(testTenant, []byte("s"), 400))
		c.recoverFrom(t, []storage.Reader{c.store.NewView(), tail})
		if threads, _ := c.countReplies(t, 1, 290); threads[1].Replies != 2 || threads[290].Replies != 1 {
			t.Errorf("with the tail lost (%t) or old, the threads are %v", lost, threads)
		}
	}
}

// A flag that is changed on the disk must not turn labels into a body, or a body into labels.
func TestTheFlagForLabelsIsAuthenticated(t *testing.T) {
	for _, send := range []*vipkvpb.SendRequest{replying("ann", 1), {Stream: []byte("s"), User: "ann", Body: []byte("\x00\x02\x01x")}} {
		c := withMembers(t, "ann")
		c.mustDo(t, send)
		prefix := keys.Data(keys.StreamRecord(testTenant, send.Stream, 2))
		c.store.Each(func(k, v []byte) {
			if bytes.HasPrefix(k, prefix) {
				v[10] ^= 0x80
				c.store.Set(k, v)
			}
		})
		if _, err := c.read(&vipkvpb.ReadRequest{Stream: send.Stream}, func() {}); !isA[*rpcerr.IntegrityError](err) {
			t.Errorf("got %v", err)
		}
	}
}
