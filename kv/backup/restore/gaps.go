package restore

import (
	"context"
	"fmt"
	"math"
	"slices"

	"github.com/vipkv/vipkv/kv/backup/archive"
	"github.com/vipkv/vipkv/kv/backup/frame"
	"github.com/vipkv/vipkv/proto"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// No run has the changes of a gap between two recovery windows, or of the time before a successor's first backup. The full part
// after such a gap may have no trace of an erasure in it. But an erasure always reaches the user's oldest message, membership or
// annotation. So a restore needs consent unless that part still has the oldest one of each user.

// endsGap reports whether a part is the full one that ends its tenant's last gap after the moment. What is in this part has
// outlived the earlier gaps too.
func (f *future) endsGap(ctx context.Context, p laterPart) (bool, error) {
	if p.From != 0 || p.To <= f.at {
		return false, nil
	}
	windows := p.reader.tenant.Windows()
	if last := len(windows) - 1; last < 0 || windows[last].First != p.To {
		return false, nil
	} else if last > 0 {
		return true, nil
	}
	// This is a successor's first part. It has the rows of all erasures that the cluster's history has kept until it was read.
	d, err := p.reader.describe(ctx, p.Part)
	if err != nil {
		return false, f.wrap(p.reader, err)
	}
	return p.ReadUntil().Physical()-f.unseenSince(p).Physical() >= d.ClusterHistoryMs, nil
}

// unseenSince returns the time from which only a successor's first part can show erasures. That includes the time of earlier
// successors that were never backed up.
func (f *future) unseenSince(first laterPart) proto.Timestamp {
	since := first.Since
	for _, s := range first.Successions {
		backedUp := func(r *backupReader) bool { return r != first.reader && r.tenant.Domain == s.Successor }
		if s.At > f.at && !slices.ContainsFunc(f.line, backedUp) {
			since = min(since, s.At)
		}
	}
	return since
}

// planGaps notes the parts that checkGaps must read besides the chain. If the operator has accepted the risk, it only warns.
func (f *future) planGaps(ctx context.Context, later []laterPart, chain archive.Chain) error {
	s := f.line[0].source
	for _, full := range later {
		switch ends, err := f.endsGap(ctx, full); {
		case err != nil:
			return err
		case ends && !f.strict:
			s.warnf("%s, so some erasures may be missing; repeat those since the restored time", gapText(full))
		case ends:
			s.afterGaps = append(s.afterGaps, full)
			s.Frames += uint64(full.FrameCount(frame.Records, frame.Members))
			for _, p := range chain {
				s.Frames += uint64(p.FrameCount(frame.Heads, frame.Records, frame.Members))
			}
		}
	}
	return nil
}

func gapText(full laterPart) string {
	return fmt.Sprintf("the backups of tenant %s have a gap before %s", full.reader.tenant.Name, archive.Clock(full.To))
}

// checkGaps returns a *MissingErasuresError if a user of the state may have been erased in a gap.
func (f *future) checkGaps(ctx context.Context, st state) error {
	st.broken = func(*BrokenStreamError) {} // the copy reports them
	for _, full := range f.line[0].source.afterGaps {
		rows := func(s vipkvpb.BackupSection) *merge {
			return newMerge([]pages{full.reader.pages(ctx, full.Part, s)}, math.MaxUint64)
		}
		c := gapCheck{records: rows(frame.Records), members: rows(frame.Members), byVersion: oldest{}, byOriginalTime: oldest{}}
		if err := st.copyStreams(c); err != nil {
			return err
		}
		if !c.byVersion.allKept() || !c.byOriginalTime.allKept() {
			return &MissingErasuresError{gapText(full) +
				", and do not show whether the messages, memberships and annotations that were gone by then were also erased"}
		}
	}
	return nil
}

// oldest has the fate of each user's oldest data.
type oldest map[string]fate

// fate says when something was written, and whether the later part has it.
type fate struct {
	written uint64
	kept    bool
}

func (o oldest) add(user string, written uint64, kept bool) {
	if other, found := o[user]; user != "" && (!found || written < other.written || written == other.written && kept) {
		o[user] = fate{written, kept}
	}
}

func (o oldest) allKept() bool {
	for _, f := range o {
		if !f.kept {
			return false
		}
	}
	return true
}

// gapCheck is a Sink that looks for the users' data among the rows of a later full part.
type gapCheck struct {
	discard
	records, members          *merge
	byVersion, byOriginalTime oldest // a replay has a bound for each
}

// hasRow passes the rows up to and including a place, and reports whether one at that place matches.
func hasRow(rows *merge, place *vipkvpb.Change, matches func(*vipkvpb.Change) bool) (found bool) {
	for row := rows.peek(); row != nil && comparePlace(row, place) <= 0; row = rows.peek() {
		found = found || comparePlace(row, place) == 0 && matches(row)
		rows.skip()
	}
	return found
}

func (c gapCheck) Record(stream []byte, rec *vipkvpb.Record) error {
	kept := rec.Sender != "" && hasRow(c.records, &vipkvpb.Change{Key: stream, Record: rec}, func(row *vipkvpb.Change) bool {
		return recordHash(stream, row.Record) == recordHash(stream, rec)
	})
	if c.byVersion.add(rec.Sender, appendedAt(rec), kept); rec.TimeMs != 0 {
		c.byOriginalTime.add(rec.Sender, uint64(rec.TimeMs), kept)
	}
	for _, a := range rec.Annotations.GetItems() {
		place := &vipkvpb.Change{Key: stream, Annotation: &vipkvpb.AnnotationChange{Seq: rec.Seq, User: a.User}}
		c.byVersion.add(a.User, a.Version, hasRow(c.records, place, func(row *vipkvpb.Change) bool {
			return !row.Annotation.Deleted && row.Version <= a.Version
		}))
	}
	return c.records.err
}

// Member also accepts an older version, which a successor from an earlier moment may have.
func (c gapCheck) Member(stream []byte, m *vipkvpb.Member) error {
	c.byVersion.add(m.User, m.Version, hasRow(c.members, &vipkvpb.Change{Key: stream, Member: m}, func(row *vipkvpb.Change) bool {
		return row.Kind == vipkvpb.ChangeKind_CHANGE_KIND_MEMBER && !row.Removed && row.Member.Version <= m.Version
	}))
	return c.members.err
}
