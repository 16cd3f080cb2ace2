package lifecycle

import (
	"context"
	"fmt"
	"slices"

	"github.com/vipkv/vipkv/kv/client"
)

// judgeItems compares the answer to a read of some keys at a timestamp.
func (s *sequence) judgeItems(t *tenant, items []client.Item, keys []string, at uint64) {
	var got, want []string
	for _, it := range items {
		got = append(got, keyLine(string(it.Key), itemOf(it)))
	}
	for _, key := range keys {
		if it, ok := t.at(at).get(key, at); ok {
			want = append(want, keyLine(key, it))
		}
	}
	equalLists(s, fmt.Sprintf("keys of %v at %d", t, at), got, want)
}

func (s *sequence) get() bool {
	t, key := s.drawActive(), s.drawKey()
	s.logf("%v %s", t, key)
	earlier, _ := t.get(key, s.now())
	it, err := t.client.Get(s.ctx, []byte(key))
	s.expect(err, accepted, notFound)
	if later, _ := t.get(key, s.now()); itemOf(it) != later {
		equal(s, key, itemOf(it), earlier)
	}
	return err == nil
}

// drawMoment draws 0 for the present, or a mark: a recent one, one that a barrier holds, or any.
func (s *sequence) drawMoment(t *tenant) uint64 {
	newest := s.marks[len(s.marks)-1]
	kept := pick(s, s.marksIn(window{t.keptFrom(newest), newest})...)
	at := pick(s, 0, s.drawRecent(t), kept, pick(s, s.marks...))
	if at < t.past[0].from {
		return 0
	}
	return at
}

// reader is a client, or its FollowerReader.
type reader interface {
	BatchGet(ctx context.Context, keys [][]byte, at uint64) ([]client.Item, uint64, error)
	ScanPage(ctx context.Context, o client.ScanOptions) (client.ScanPage, error)
}

func (s *sequence) drawReader(t *tenant) reader {
	return pick[reader](s, t.client, t.client, t.client.Followers(client.FollowerOptions{}))
}

func (s *sequence) batchGet() bool {
	t, keys := s.drawActive(), s.drawKeys(6)
	at, r := s.drawMoment(t), s.drawReader(t)
	s.logf("%v %v at %d by %T", t, keys, at, r)
	var asked [][]byte
	for _, key := range keys {
		asked = append(asked, []byte(key))
	}
	items, readAt, err := r.BatchGet(s.ctx, asked, at)
	if !s.expectRead(t, at, readAt, err) {
		return false
	}
	s.judgeItems(t, items, keys, readAt)
	return true
}

// expectRead judges the error and the timestamp of a read that has asked for the moment at, or with 0 for the present.
func (s *sequence) expectRead(t *tenant, at, readAt uint64, err error) bool {
	if at != 0 {
		if !s.expectAt(t, at, err) {
			return false
		}
		equal(s, "the timestamp of the read", readAt, at)
		return true
	}
	s.must(err)
	if len(t.changes) > 0 && readAt < t.changes[len(t.changes)-1].version {
		s.failf("a read of the present has the timestamp %d, before the last write", readAt)
	}
	return true
}

func (s *sequence) scan() bool {
	t := s.drawActive()
	start, end := s.drawSpan()
	at, r := s.drawMoment(t), s.drawReader(t)
	o := client.ScanOptions{Start: []byte(start), End: []byte(end), At: at, Reverse: s.oneIn(3), PageItems: pick(s, 0, 2)}
	s.logf("%v [%s, %s) at %d by %T, reverse %t", t, start, end, at, r, o.Reverse)
	var items []client.Item
	for {
		page, err := r.ScanPage(s.ctx, o)
		if !s.expectRead(t, at, page.At, err) {
			return false
		}
		if items, at, o.ResumeToken = append(items, page.Items...), page.At, page.ResumeToken; len(o.ResumeToken) == 0 {
			break
		}
	}
	keys := t.at(at).scan(start, end, at)
	if o.Reverse {
		slices.Reverse(keys)
	}
	s.judgeItems(t, items, keys, at)
	return true
}
