package restore

import (
	"bytes"
	"cmp"
	"container/heap"
	"errors"
	"io"

	"google.golang.org/protobuf/encoding/protowire"
	pb "google.golang.org/protobuf/proto"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// decodedRunsMax is the number of runs up to which a merge keeps their frames decoded. Decoded rows take several times
// the memory of encoded ones.
const decodedRunsMax = 8

// pages returns the next rows of one section of one run, which may be none, or io.EOF.
type pages func() ([]*vipkvpb.Change, error)

// cursor reads one section of one run.
type cursor struct {
	run  int // later runs have greater numbers
	next pages
	row  *vipkvpb.Change // the current one; nil at the end

	// The rest of the page is in rows or, if pack is true, in packed.
	pack   bool
	rows   []*vipkvpb.Change
	packed []byte
}

func (c *cursor) advance() (err error) {
	for len(c.rows) == 0 && len(c.packed) == 0 {
		if c.rows, err = c.next(); errors.Is(err, io.EOF) {
			c.row, c.rows, c.packed = nil, nil, nil
			return nil
		}
		if err == nil && c.pack {
			c.packed, err = packRows(c.rows)
			c.rows = nil
		}
		if err != nil {
			return err
		}
	}
	if !c.pack {
		c.row, c.rows = c.rows[0], c.rows[1:]
		return nil
	}
	encoded, n := protowire.ConsumeBytes(c.packed)
	c.row, c.packed = new(vipkvpb.Change), c.packed[n:]
	return pb.Unmarshal(encoded, c.row)
}

// eachRow calls f with the rows of one section of one run.
func eachRow(next pages, f func(*vipkvpb.Change)) error {
	for c := (&cursor{next: next}); ; f(c.row) {
		if err := c.advance(); err != nil || c.row == nil {
			return err
		}
	}
}

// packRows encodes rows, each after its length.
func packRows(rows []*vipkvpb.Change) (packed []byte, err error) {
	size := 0
	for _, row := range rows {
		size += protowire.SizeBytes(pb.Size(row))
	}
	packed = make([]byte, 0, size)
	for _, row := range rows {
		packed = protowire.AppendVarint(packed, uint64(pb.Size(row)))
		if packed, err = (pb.MarshalOptions{}).MarshalAppend(packed, row); err != nil {
			return nil, err
		}
	}
	return packed, nil
}

// comparePlace orders rows by key or stream, and then by sequence number and user.
func comparePlace(a, b *vipkvpb.Change) int {
	seqA, rankA := placeInStream(a)
	seqB, rankB := placeInStream(b)
	return cmp.Or(bytes.Compare(a.Key, b.Key), cmp.Compare(seqA, seqB), rankA-rankB,
		cmp.Compare(a.Annotation.GetUser(), b.Annotation.GetUser()), cmp.Compare(a.Member.GetUser(), b.Member.GetUser()))
}

// cursors is a heap of the cursors that have a row.
type cursors []*cursor

func (h cursors) Len() int      { return len(h) }
func (h cursors) Swap(i, j int) { h[i], h[j] = h[j], h[i] }
func (h cursors) Less(i, j int) bool {
	return cmp.Or(comparePlace(h[i].row, h[j].row), h[i].run-h[j].run) < 0
}
func (h *cursors) Push(c any) { *h = append(*h, c.(*cursor)) }
func (h *cursors) Pop() any {
	last := (*h)[len(*h)-1]
	*h = (*h)[:len(*h)-1]
	return last
}

// merge yields the rows of one section of several runs up to a timestamp: in the order of comparePlace, and the oldest
// first. After an error it yields no more rows.
type merge struct {
	at   uint64
	open cursors
	err  error
}

func newMerge(runs []pages, at uint64) *merge {
	m := &merge{at: at}
	for i, next := range runs {
		c := &cursor{run: i, next: next, pack: len(runs) > decodedRunsMax}
		if m.err = c.advance(); m.err != nil {
			break
		}
		if c.row != nil {
			heap.Push(&m.open, c)
		}
	}
	return m
}

// peek returns the next row, or nil.
func (m *merge) peek() *vipkvpb.Change {
	for m.err == nil && len(m.open) > 0 {
		if row := m.open[0].row; row.Version <= m.at {
			return row
		}
		m.skip()
	}
	return nil
}

// skip passes the row that peek has returned.
func (m *merge) skip() {
	if m.err = m.open[0].advance(); m.open[0].row == nil {
		heap.Pop(&m.open)
	} else {
		heap.Fix(&m.open, 0)
	}
}

// newest passes all versions of the next key or record, and returns the last one. It returns nil at the end.
func (m *merge) newest() (row *vipkvpb.Change) {
	for next := m.peek(); next != nil && (row == nil || comparePlace(row, next) == 0); next = m.peek() {
		row = next
		m.skip()
	}
	if m.err != nil {
		return nil // a newer version may be missing
	}
	return row
}

// isAt reports whether the next row belongs to a stream.
func (m *merge) isAt(stream []byte) bool {
	row := m.peek()
	return row != nil && bytes.Equal(row.Key, stream)
}
