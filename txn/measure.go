package txn

import (
	"bytes"

	"github.com/vipkv/vipkv/proto/codec"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
	"github.com/vipkv/vipkv/txn/traffic"
)

// wideReadWork is the least work of a read that is not a point read.
const wideReadWork = 0.5

// measure counts a command that has ended, with its answer or nil. Commands that failed count too, unless they were
// sent to the wrong store or range. Reads are priced by their size and not by their time, because the time depends on
// the store, and the figure has to hold wherever the range moves.
//
// The work counts demand: a command also stands for its share of the tenant's calls that this node has shed. A shed call
// is not decoded, so its range is unknown, and the served ones are taken as a sample.
func (c *command) measure(resp *mvcc.Response) {
	meter := c.e.cfg.Meter
	if meter == nil || !c.Local && !c.ledHere || c.sweeps() {
		return
	}
	counted := traffic.Command{Range: c.Range, Epoch: c.Epoch, Key: c.Route.Key, Work: pointReadWork}
	switch {
	case c.Kind == mvcc.KindWrite:
		counted.Write, counted.Bytes, counted.Work = true, c.Price-c.Guess+int(c.visited.Load()), 1
		if _, commit := c.Message.(*vipkvpb.CommitRequest); commit && len(c.Spans) > 1 {
			counted.Low, counted.High = outerKeys(c.Spans)
		}
	case resp == nil:
	case c.PointRead:
		got, _ := resp.Message.(*vipkvpb.GetResponse)
		counted.Bytes = len(got.GetValue())
	case c.Kind != mvcc.KindInMemory:
		counted.Bytes, counted.Work = c.answerBytes(resp), wideReadWork
	}
	counted.Work += float64(counted.Bytes)/bytesPerWork + float64(max(0, len(c.Spans)-1))*spanWork
	if scheduler := c.e.cfg.Scheduler; scheduler != nil {
		counted.Work *= scheduler.Demand(c.Tenant)
	}
	if count := c.e.cfg.CountWork; count != nil {
		count(c.Tenant, counted.Work)
	}
	if c.Local {
		meter.CountFollowerRead(counted.Work)
	} else {
		meter.Count(&counted)
	}
}

// sweeps reports whether the command is a step of work that passes over each of a tenant's ranges once. Such work is no load:
// it has left a range by the time that the placement driver could split or move it.
func (c *command) sweeps() bool {
	switch m := c.Message.(type) {
	case *internalpb.RoundRequest:
		return m.Backup != 0 && m.From == 0
	case *internalpb.JournalRowsRequest, *internalpb.ResealRequest:
		return true
	}
	return false
}

// answerBytes returns the size of the command's answer, which may be nil. It computes that only once.
func (c *command) answerBytes(resp *mvcc.Response) int {
	if resp != nil && c.answerSize == 0 {
		c.answerSize = codec.Size(resp.Message)
	}
	return c.answerSize
}

// outerKeys returns the least and the greatest start of spans.
func outerKeys(spans []mvcc.Span) (low, high []byte) {
	low, high = spans[0].Start, spans[0].Start
	for _, s := range spans[1:] {
		if bytes.Compare(s.Start, low) < 0 {
			low = s.Start
		} else if bytes.Compare(s.Start, high) > 0 {
			high = s.Start
		}
	}
	return low, high
}
