package restore

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"

	"github.com/vipkv/vipkv/kv/backup/archive"
	"github.com/vipkv/vipkv/kv/backup/frame"
	"github.com/vipkv/vipkv/proto"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// No run has the changes of a gap between two recovery windows. The full part after the gap shows whether a message was erased,
// but only if the message still exists. So a restore needs consent for a message that this part lacks, unless the part has
// an older one of the same sender: an erasure would have reached that too.

// afterGaps returns, of each tenant's parts, the full one that ends its last gap after the moment. A message that is in this
// part has outlived the earlier gaps too.
func (f *future) afterGaps(parts []laterPart) []laterPart {
	return slices.DeleteFunc(slices.Clone(parts), func(p laterPart) bool {
		if p.From != 0 || p.To <= f.at {
			return true
		}
		windows := p.reader.tenant.Windows()
		return len(windows) < 2 || windows[len(windows)-1].First != p.To
	})
}

// planGaps notes the parts that checkGaps must read besides the chain. If the operator has accepted the risk, it only warns.
func (f *future) planGaps(later []laterPart, chain archive.Chain) {
	s := f.line[0].source
	for _, full := range f.afterGaps(later) {
		if !f.strict {
			s.warnf("%s, so some erasures may be missing; repeat those since the restored time", gapText(full))
			continue
		}
		s.afterGaps = append(s.afterGaps, full)
		s.Frames += uint64(full.FrameCount(frame.Records))
		for _, p := range chain {
			s.Frames += uint64(p.FrameCount(frame.Heads, frame.Records, frame.Members))
		}
	}
}

func gapText(full laterPart) string {
	return fmt.Sprintf("the backups of tenant %s have a gap before %s", full.reader.tenant.Name, archive.Clock(full.To))
}

// checkGaps returns a *MissingErasuresError if a message of the state may have been erased in a gap.
func (f *future) checkGaps(ctx context.Context, st state) error {
	st.broken = func(*BrokenStreamError) {} // the copy reports them
	for _, full := range f.line[0].source.afterGaps {
		c := gapCheck{later: newMerge([]pages{full.reader.pages(ctx, full.Part, frame.Records)}, math.MaxUint64), oldest: map[string]fate{}}
		if err := st.copyStreams(c); err != nil {
			return err
		}
		for _, message := range c.oldest {
			if !message.kept {
				return &MissingErasuresError{gapText(full) +
					", and do not show whether the messages that were deleted or truncated by then were also erased"}
			}
		}
	}
	return nil
}

// gapCheck is a Sink that looks for each message among the records of a later full part.
type gapCheck struct {
	discard
	later  *merge
	oldest map[string]fate // by sender
}

// fate says when a message was sent, and whether the later part has it.
type fate struct {
	sent proto.Timestamp
	kept bool
}

func (c gapCheck) Record(stream []byte, rec *vipkvpb.Record) error {
	if rec.Sender == "" {
		return nil
	}
	place := &vipkvpb.Change{Key: stream, Record: rec}
	row := c.later.peek()
	for ; row != nil && comparePlace(row, place) < 0; row = c.later.peek() {
		c.later.skip()
	}
	sent := cmp.Or(proto.MakeTimestamp(rec.TimeMs, 0), proto.Timestamp(appendedAt(rec)))
	if other, found := c.oldest[rec.Sender]; !found || sent < other.sent {
		c.oldest[rec.Sender] = fate{sent, row.GetRecord() != nil && recordHash(row.Key, row.Record) == recordHash(stream, rec)}
	}
	return c.later.err
}
