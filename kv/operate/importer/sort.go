package importer

import (
	"bufio"
	"bytes"
	"cmp"
	"container/heap"
	"encoding/binary"
	"io"
	"os"
	"slices"
	"time"

	"github.com/vipkv/vipkv/kv/operate/importer/spill"
)

// sortRunKeys is the number of keys that are sorted in memory at once.
const sortRunKeys = 512 << 10

// sorter orders the messages of JSON or CSV by time, for Config.Sort. It is an external merge sort (I4): the messages wait in a
// spool, and only their keys are sorted.
//
// Times are often coarse, so messages of one time keep the order of the file. If a conversation is listed with the newest
// message first, they get the reverse of it. A conversation that shows no direction follows the rest of the file.
type sorter struct {
	runKeys int // for tests; 0: sortRunKeys

	spool  spill.Spool
	count  int64
	keys   *os.File      // for each message a sortKey and the digest of its conversation; sortRuns overwrites them
	out    *bufio.Writer // of keys
	trends digestTable   // by conversation: its last time, and how much more often the time has risen than fallen
	trend  int64         // the sum of these counts
}

// sortKey is ordered as bytes. It has a message's seconds and nanoseconds, and its offset in the spool. The bits of the offset are
// inverted if the conversation is listed backwards.
type sortKey [20]byte

const sortOffsetAt = 12

func (k *sortKey) offset() int64 { return int64(binary.BigEndian.Uint64(k[sortOffsetAt:])) }

func (k *sortKey) setOffset(n int64) { binary.BigEndian.PutUint64(k[sortOffsetAt:], uint64(n)) }

func (k *sortKey) time() time.Time {
	return time.Unix(int64(binary.BigEndian.Uint64(k[:])^1<<63), int64(binary.BigEndian.Uint32(k[8:])))
}

func compareKeys(a, b sortKey) int { return bytes.Compare(a[:], b[:]) }

// add takes the next message of the file.
func (s *sorter) add(m message, at time.Time) (err error) {
	if s.keys == nil {
		if s.keys, err = spill.NewFile(0); err != nil {
			return err
		}
		s.out = bufio.NewWriter(s.keys)
	}
	offset, err := s.spool.Write(m.pack())
	if err != nil {
		return err
	}
	var key sortKey
	binary.BigEndian.PutUint64(key[:], uint64(at.Unix())^1<<63)
	binary.BigEndian.PutUint32(key[8:], uint32(at.Nanosecond()))
	key.setOffset(offset)
	conversation := keyOf(m.tenant, m.conversation)
	if _, err := s.out.Write(append(key[:], conversation[:]...)); err != nil {
		return spill.Wrap(err)
	}
	s.count++
	trend := [2]uint64{uint64(at.UnixMicro())}
	if _, err := s.trends.get(conversation, trend[:]); err != nil {
		return err
	}
	step := int64(cmp.Compare(at.UnixMicro(), int64(trend[0])))
	s.trend += step
	return s.trends.put(conversation, uint64(at.UnixMicro()), trend[1]+uint64(step))
}

// each calls f with all messages, the oldest first.
func (s *sorter) each(f func(message, time.Time) error) error {
	if s.count == 0 {
		return nil
	}
	var packed []byte
	runs, err := s.sortRuns()
	for heap.Init(&runs); err == nil && len(runs) > 0; {
		run := runs[0]
		if packed, _, err = s.spool.Read(max(run.next.offset(), ^run.next.offset()), packed); err != nil {
			break
		}
		if err := f(unpack(packed), run.next.time()); err != nil {
			return err
		}
		if _, err = io.ReadFull(run.rest, run.next[:]); err == io.EOF {
			_, err = heap.Pop(&runs), nil
		} else {
			heap.Fix(&runs, 0)
		}
	}
	return spill.Wrap(err)
}

// sortRuns replaces the content of s.keys by sorted runs of keys. These are shorter, so they overwrite only what was read.
func (s *sorter) sortRuns() (runs sortedRuns, err error) {
	const keyBytes = int64(len(sortKey{}))
	if err := s.out.Flush(); err != nil {
		return nil, err
	}
	entry := make([]byte, len(sortKey{})+len(digest{}))
	in := bufio.NewReader(io.NewSectionReader(s.keys, 0, s.count*int64(len(entry))))
	s.out.Reset(io.NewOffsetWriter(s.keys, 0))
	keys := make([]sortKey, min(s.count, int64(cmp.Or(s.runKeys, sortRunKeys))))
	for done := int64(0); done < s.count; done += int64(len(keys)) {
		keys = keys[:min(int64(len(keys)), s.count-done)]
		for i := range keys {
			var trend [2]uint64
			if _, err := io.ReadFull(in, entry); err != nil {
				return nil, err
			} else if _, err := s.trends.get(digest(entry[keyBytes:]), trend[:]); err != nil {
				return nil, err
			}
			if keys[i] = sortKey(entry); cmp.Or(int64(trend[1]), s.trend) < 0 {
				keys[i].setOffset(^keys[i].offset())
			}
		}
		slices.SortFunc(keys, compareKeys)
		for i := range keys {
			_, _ = s.out.Write(keys[i][:]) // Flush returns the error
		}
		rest := io.NewSectionReader(s.keys, (done+1)*keyBytes, int64(len(keys)-1)*keyBytes)
		runs = append(runs, &sortedRun{keys[0], bufio.NewReader(rest)})
	}
	return runs, s.out.Flush()
}

func (s *sorter) close() {
	s.spool.Close()
	s.trends.close()
	if s.keys != nil {
		_ = s.keys.Close() // its content is not needed
	}
}

type sortedRun struct {
	next sortKey
	rest *bufio.Reader
}

// sortedRuns is a heap with the lowest key first.
type sortedRuns []*sortedRun

func (h sortedRuns) Len() int           { return len(h) }
func (h sortedRuns) Swap(i, j int)      { h[i], h[j] = h[j], h[i] }
func (h sortedRuns) Less(i, j int) bool { return compareKeys(h[i].next, h[j].next) < 0 }
func (h *sortedRuns) Push(run any)      { *h = append(*h, run.(*sortedRun)) }
func (h *sortedRuns) Pop() any {
	run := (*h)[len(*h)-1]
	*h = (*h)[:len(*h)-1]
	return run
}
