package mvcc

import (
	"cmp"
	"errors"
	"fmt"
	"math"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/memberstate"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/storage"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// This file finds the unread records that are not redacted, quiet or hidden (vipkvpb.Badge). Usually the head and the member's
// state rule those out, and the badge follows from the numbers. Otherwise a scan goes backwards from the newest record, range by range.

const (
	badgeCountMax = 100
	// All records of a conversation may have disappeared. So a scan visits at most badgeUnreadMax unread ones, and
	// badgeReadMax more in search of a preview.
	badgeUnreadMax = 10_000
	badgeReadMax   = 1000

	// The work of one command, in stored versions. A version counts once more for each badgeWorkBytes.
	badgeWorkMax   = 20_000
	badgeWorkBytes = 1 << 10

	// BadgeBytesMax bounds an encoded badge.
	BadgeBytesMax = 1<<20 + 4<<10
)

// PlainBadge returns the badge of a conversation without maybe_redacted.
func PlainBadge(unread uint64, last *vipkvpb.Record) *vipkvpb.Badge {
	return &vipkvpb.Badge{Count: uint32(min(unread, badgeCountMax)), Preview: last}
}

// plainBadge returns a member's badge, or nil if that takes a scan.
func (e *eval) plainBadge(s streamKeys, h *headRow, m *vipkvpb.Member) (_ *vipkvpb.Badge, err error) {
	if maybeRedacted(h, m) {
		return nil, nil
	}
	var last *vipkvpb.Record
	if h.last > hiddenUpTo(h, m) {
		last, err = e.newestRecord(s, h)
	}
	return PlainBadge(unread(h, m), last), err
}

// NewBadgeScan returns the beginning of the scan for a member who may see the newest record.
func NewBadgeScan(stream []byte, h *vipkvpb.HeadResponse, m *vipkvpb.Member) *internalpb.BadgeScan {
	read := min(h.LastSeq, max(memberstate.ReadUpTo(m), h.LastSeq-min(h.LastSeq, badgeUnreadMax)))
	scan := &internalpb.BadgeScan{Stream: stream, ReadSeq: read, Badge: &vipkvpb.Badge{}, Hidden: m.State.GetHidden(),
		FirstSeq: max(m.FirstSeq, h.FloorSeq, read-min(read, badgeReadMax)+1)}
	continueAt(scan, h.LastSeq)
	return scan
}

// continueAt takes a scan to the newest record up to seq that is not hidden, or ends it.
func continueAt(scan *internalpb.BadgeScan, seq uint64) {
	if hidden := memberstate.Covering(scan.Hidden, seq); hidden != nil {
		seq = hidden.First - 1
	}
	if b := scan.Badge; seq < scan.FirstSeq || b.Count == badgeCountMax || b.Preview != nil && seq <= scan.ReadSeq {
		seq, scan.Hidden = 0, nil
	}
	scan.NextSeq = seq
}

func (c *Command) badges(r *internalpb.BadgesRequest) error {
	if len(r.Scans) == 0 {
		return rpcerr.Invalid("scans", "must not be empty")
	}
	for _, scan := range r.Scans {
		if scan.GetBadge() == nil || scan.FirstSeq == 0 || scan.FirstSeq > scan.NextSeq || scan.NextSeq > math.MaxInt64 {
			return rpcerr.Invalid("scans", "each needs a badge, and records to visit")
		}
		c.Spans = append(c.Spans, pointSpan(c.headKey(scan.Stream), false)) // which a redaction latches in any range
	}
	c.Route.Key = keys.StreamRecord(c.Tenant, r.Scans[0].Stream, r.Scans[0].NextSeq)
	c.run = func(e *eval) (gproto.Message, error) { return e.badges(r) }
	return nil
}

func (e *eval) badges(r *internalpb.BadgesRequest) (*internalpb.BadgesResponse, error) {
	resp, bytesLeft := &internalpb.BadgesResponse{}, int(cmp.Or(r.PreviewBytes, MaxPageBytes))
	for i, scan := range r.Scans {
		s := streamKeys{keys.StreamPrefix(e.Tenant, scan.Stream)}
		if err := e.checkInRange(s.record(scan.NextSeq)); err != nil && i == 0 {
			return nil, err
		} else if err != nil || resp.Work >= badgeWorkMax {
			break
		}
		var err error
		if scan = gproto.CloneOf(scan); len(scan.Noticed) > 0 {
			err = e.scanNoticed(s, scan, &resp.Work)
		} else {
			err = e.scanBadge(s, scan, r.PreviewBytes == 0, &resp.Work)
		}
		if err != nil {
			return nil, err
		}
		if bytesLeft -= len(scan.Stream) + scan.Badge.SizeVT(); bytesLeft < 0 && i > 0 {
			break
		}
		resp.Scans = append(resp.Scans, scan)
	}
	return resp, nil
}

// scanBadge advances a scan until it ends, leaves the range, or has used up the command's work. It meets each record's oldest
// version first. That one is enough, because a redaction rewrites them all.
func (e *eval) scanBadge(s streamKeys, scan *internalpb.BadgeScan, withoutBody bool, work *uint32) (err error) {
	first := max(scan.FirstSeq, e.seqsInRange(s).lo)
	lower, upper := keys.DataSpan(s.record(first), s.summary(scan.NextSeq))
	it, err := e.Reader.NewIter(storage.IterOptions{Lower: lower, Upper: upper})
	if err != nil {
		return fmt.Errorf("read records: %w", err)
	}
	defer func() { err = errors.Join(err, it.Close()) }()
	for ok, passed := it.SeekLT(upper), 0; ok; {
		k, v := it.Item()
		f, err := parseItem(k, v)
		seq, seqErr := recordSeq(s, k)
		if err = cmp.Or(err, seqErr); err != nil {
			return err
		}
		*work += uint32(1 + len(v)/badgeWorkBytes)
		switch {
		case inAnnotationSet(s.rowOf(k)) || seq > scan.NextSeq && passed > 0: // there may be thousands, or as many edits
			ok = it.SeekLT(keys.Data(s.summary(min(seq, scan.NextSeq))))
		case seq > scan.NextSeq || f.kind != kindRecord:
			ok, passed = it.Prev(), passed+1
		default:
			if err := e.visitForBadge(s, scan, seq, &f, withoutBody); err != nil || scan.NextSeq < first || *work >= badgeWorkMax {
				return err
			}
			ok, passed = it.Prev(), 0
		}
	}
	scan.NextSeq = 0 // the rest was truncated and purged after the head had been read
	return nil
}

// visitForBadge takes a scan past a record, of which f is any version.
func (e *eval) visitForBadge(s streamKeys, scan *internalpb.BadgeScan, seq uint64, f *foundVersion, withoutBody bool) error {
	rec, err := recordOf(f)
	if err != nil {
		return err
	}
	b, shown := scan.Badge, rec.state != recordRedacted && !rec.quiet
	if shown && seq > scan.ReadSeq {
		b.Count, b.Seqs = b.Count+1, append(b.Seqs, seq)
	}
	if shown && b.Preview == nil {
		newest, err := e.lookup(s.record(seq), 0)
		if err == nil {
			b.Preview, err = e.recordAt(s, seq, &newest, withoutBody)
		}
		if err != nil {
			return err
		}
	}
	continueAt(scan, seq-1)
	return nil
}
