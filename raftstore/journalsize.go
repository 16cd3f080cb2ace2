package raftstore

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"slices"
	"sort"
	"time"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/storage"
	"github.com/vipkv/vipkv/proto/wait"
	"github.com/vipkv/vipkv/raftstore/replica"
)

// A range snapshot carries the range's journal, which grows for hours while a standby is down. So the journal counts towards the size
// by which ranges split, merge and move. No replicated state depends on that size, so each store measures it by itself.

const (
	journalsEvery = 5 * time.Second
	// journalBytesMin is the size from which the entries of an anchor count. Those of a standby that follows seldom reach it.
	journalBytesMin = 64 << 10
)

// journalSize is the size of the entries at one anchor.
type journalSize struct {
	anchor []byte
	bytes  uint64
}

// journalSizes are ordered by anchor, and immutable.
type journalSizes []journalSize

// within returns the sizes of the anchors in a span of replicated keys.
func (j journalSizes) within(start, end []byte) journalSizes {
	before := func(key []byte) int {
		return sort.Search(len(j), func(i int) bool { return bytes.Compare(j[i].anchor, key) >= 0 })
	}
	if len(end) > 0 {
		j = j[:before(end)]
	}
	return j[before(start):]
}

func (j journalSizes) sum() (n uint64) {
	for _, size := range j {
		n += size.bytes
	}
	return n
}

func (j journalSizes) of(st *replica.Status) journalSizes {
	if len(j) == 0 || st.Descriptor == nil {
		return nil
	}
	return j.within(st.Descriptor.Start, st.Descriptor.End)
}

func (s *Calls) journalSizes() journalSizes {
	if p := s.journals.Load(); p != nil {
		return *p
	}
	return nil
}

// sizeOf returns the bytes of a range's data and journal.
func (s *Calls) sizeOf(st *replica.Status) uint64 { return st.Bytes + s.journalSizes().of(st).sum() }

// runJournalSizes measures the journals regularly, until ctx ends.
func (s *Store) runJournalSizes(ctx context.Context) {
	var meter journalMeter
	for (wait.Real{}).Sleep(ctx, journalsEvery) == nil {
		sizes, err := meter.measure(ctx, s.cfg.Engine)
		if err != nil {
			if ctx.Err() == nil {
				s.cfg.Logger.Warn("the journals were not measured", slog.Any("error", err))
			}
			continue
		}
		before := s.journalSizes()
		if len(before)+len(sizes) == 0 {
			continue
		}
		s.journals.Store(&sizes)
		s.Statuses(func(st *replica.Status) bool {
			if id := st.Range; st.Leads && before.of(st).sum() != sizes.of(st).sum() {
				s.workerOf(id).post(func(c *replica.Core) { c.MarkChanged(id) }) // it may be asleep
			}
			return true
		})
		wait.Signal(s.wakeSplits)
	}
}

// journalPart is some consecutive entries of an anchor.
type journalPart struct {
	newest proto.Timestamp
	bytes  uint64
}

// journalMeter has the parts of each anchor's entries, the oldest first. Entries are added at one end and trimmed at the other, so it
// reads each of them once. Pebble's estimates would not do: they misjudge keys with many versions, and count trimmed entries.
type journalMeter map[string][]journalPart

// measure returns the anchors with at least journalBytesMin. It rests as long as it works, because a start finds all entries unread.
func (m *journalMeter) measure(ctx context.Context, r storage.Reader) (sizes journalSizes, err error) {
	found := journalMeter{}
	for from := []byte(nil); ; {
		began := time.Now()
		anchor, parts, err := m.next(r, from)
		if err != nil {
			return nil, err
		} else if anchor == nil {
			*m = found
			return sizes, nil
		}
		found[string(anchor)], from = parts, slices.Concat(anchor, []byte{0})
		if n := bytesOfParts(parts); n >= journalBytesMin {
			sizes = append(sizes, journalSize{anchor, n})
			if err := (wait.Real{}).Sleep(ctx, time.Since(began)); err != nil {
				return nil, err
			}
		}
	}
}

// next returns the first anchor from a replicated key on, or nil, with its present parts.
func (m *journalMeter) next(r storage.Reader, from []byte) (anchor []byte, parts []journalPart, err error) {
	lower, upper := keys.JournalSpan(from, nil)
	it, err := r.NewIter(storage.IterOptions{Lower: lower, Upper: upper})
	if err != nil {
		return nil, nil, err
	}
	defer func() { err = errors.Join(err, it.Close()) }()
	if !it.SeekGE(lower) {
		return nil, nil, nil
	}
	key, _ := it.Item()
	if anchor, _, err = keys.ParseJournal(bytes.Clone(key)); err != nil {
		return nil, nil, err
	}
	parts = (*m)[string(anchor)]
	for ; len(parts) > 0; parts = parts[1:] { // a part counts until its last entry is trimmed
		if last := keys.Journal(anchor, parts[0].newest); it.SeekGE(last) {
			if key, _ := it.Item(); bytes.Equal(key, last) {
				break
			}
		}
	}
	total, known := bytesOfParts(parts), proto.Timestamp(0)
	if len(parts) > 0 {
		known = parts[len(parts)-1].newest
	}
	var added []journalPart // the newest first, like the entries
	for ok := it.SeekGE(lower); ok; ok = it.Next() {
		key, value := it.Item()
		at, ts, err := keys.ParseJournal(key)
		if err != nil {
			return nil, nil, err
		} else if ts <= known || !bytes.Equal(at, anchor) {
			break
		}
		if len(added) == 0 || added[len(added)-1].bytes >= partBytes(total) {
			added = append(added, journalPart{newest: ts})
		}
		n := uint64(len(key) + len(value))
		added[len(added)-1].bytes, total = added[len(added)-1].bytes+n, total+n
	}
	parts = slices.Clone(parts)
	for _, p := range slices.Backward(added) {
		if n := len(parts) - 1; n >= 0 && parts[n].bytes+p.bytes < partBytes(total) {
			p.bytes, parts = p.bytes+parts[n].bytes, parts[:n]
		}
		parts = append(parts, p)
	}
	return anchor, parts, nil
}

// partBytes returns the size of the parts of a journal, and so the precision after a trim.
func partBytes(journalBytes uint64) uint64 { return max(journalBytesMin/2, journalBytes/32) }

func bytesOfParts(parts []journalPart) (n uint64) {
	for _, p := range parts {
		n += p.bytes
	}
	return n
}
