package mvcc

import (
	"bytes"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/fault"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/storage"
)

// gapKeysMin is the least number of deleted keys for which a scan reports a Gap.
const gapKeysMin = 64

// Gap is a span of plain keys that a forward scan may skip: it has no intent, and no value at or after Since.
type Gap struct {
	Span
	Since proto.Timestamp
	Keys  int // about how many deleted or expired keys it has
}

// gapFinder follows a forward scan. It skips the known gaps, and finds new ones.
type gapFinder struct {
	known []Gap // Env.Gaps that the scan has not passed
	found []Gap
	run   Gap // of the deleted keys since the last other key; Start is nil if there is none, and End is not set
}

// skip returns the end of the known gaps in which a key lies, or nil. at is the scan's timestamp.
func (g *gapFinder) skip(key []byte, at proto.Timestamp) (end []byte) {
	for len(g.known) > 0 && bytes.Compare(g.known[0].Start, key) <= 0 {
		gap := g.known[0]
		if g.known = g.known[1:]; gap.Since > at || bytes.Compare(key, gap.End) >= 0 {
			continue
		}
		fault.Reached("gap-skipped")
		if end == nil {
			g.endRun(gap.Start)
		}
		key, end = gap.End, gap.End
	}
	if end != nil {
		g.run.Start = end
	}
	return end
}

// visited notes a key. newest is the key's newest version if it has no intent and no version after the scan's timestamp.
func (g *gapFinder) visited(key []byte, newest *foundVersion, at proto.Timestamp) {
	if newest == nil || newest.exists(at.Physical()) {
		g.endRun(key)
		return
	}
	if g.run.Start == nil {
		g.run.Start = bytes.Clone(key)
	}
	g.run.Keys++
	if g.run.Since = max(g.run.Since, newest.ts); newest.ts != 0 && newest.kind != kindTombstone {
		g.run.Since = max(g.run.Since, proto.MakeTimestamp(newest.expiry, 0))
	}
}

// endRun ends the current run before a key.
func (g *gapFinder) endRun(key []byte) {
	if g.run.Keys >= gapKeysMin || g.run.Keys > 0 && fault.Buggify("short-gap") {
		g.run.End = bytes.Clone(key)
		g.found = append(g.found, g.run)
	}
	g.run = Gap{}
}

// FilledKeys calls f with each plain key to which a batch gives a value or an intent. The keys alias the batch.
func FilledKeys(batch *storage.Batch, f func(key []byte)) {
	for op := range batch.Ops {
		key, ts, err := keys.ParseData(op.Key)
		if err != nil || op.Kind != storage.OpSet || len(op.Value) == 0 {
			continue
		}
		if _, space, _, _ := keys.ParseReplicated(key); space == keys.SpacePlain &&
			(ts == 0 || valueKind(op.Value[0]) == kindPut) {
			f(key)
		}
	}
}
