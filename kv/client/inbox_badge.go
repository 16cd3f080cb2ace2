package client

import (
	"context"
	"errors"
	"slices"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// MaxBadge is the number at which Badge.Count stops.
const MaxBadge = 100

// Badge is what a list of chats shows of a conversation. It leaves out the records that are quiet or hidden, or were
// recalled, redacted or erased. Records are unread after the read cursor, and from MemberState.UnreadFrom on. It covers the
// newest 10,000 unread records, and for the preview the 1,000 before these.
type Badge struct {
	Count    int     // the unread records that can be read; at most MaxBadge
	Preview  *Record // the newest record that the member can read, or nil; it must not be modified
	Mentions int     `json:",omitzero"` // the number of MemberState.Notices with Mention
	Replies  int     `json:",omitzero"` // the number of the other notices

	seqs    []uint64 // of the counted records, the newest first; never modified
	lastSeq uint64   // the newest record that the badge knows of
}

func errNoBadges() error {
	return status.Error(codes.FailedPrecondition, "a node's release is too old for badges: upgrade all nodes")
}

func badgeOf(pb *vipkvpb.Badge, h *vipkvpb.HeadResponse) Badge {
	if pb == nil {
		return Badge{}
	}
	b := Badge{Count: int(min(pb.Count, MaxBadge)), Mentions: int(pb.Mentions), Replies: int(pb.Replies), seqs: pb.Seqs, lastSeq: h.GetLastSeq()}
	if len(b.seqs) == 0 {
		b.seqs = make([]uint64, b.Count)
		for i := range b.seqs {
			b.seqs[i] = b.lastSeq - uint64(i)
		}
	}
	if pb.Preview != nil {
		b.Preview = new(recordOf(pb.Preview))
	}
	return b
}

func (b Badge) previews(seq uint64) bool { return b.Preview != nil && b.Preview.Seq == seq }

// needsRead reports whether a change brings an older record into the badge, which only the cluster knows.
func (b Badge) needsRead(c *Change) bool {
	return c.Kind == ChangeRedact && (b.previews(c.Record.Seq) || b.Count == MaxBadge && slices.Contains(b.seqs, c.Record.Seq))
}

// after returns the badge after a change, which it may include already. m is the member before the change, with
// the state after it.
func (b Badge) after(c *Change, m Member, cursorStays bool) Badge {
	r, readSeq, floor := c.Record, m.ReadSeq, uint64(0)
	marked := m.State.UnreadFrom != 0
	readable := r.State != RecordRedacted && !r.Quiet && !c.Truncated && r.Seq >= m.FirstSeq
	switch c.Kind {
	case ChangeAppend:
		if readable && r.Seq > b.lastSeq {
			b.Preview, b.seqs = &r, append([]uint64{r.Seq}, b.seqs[:min(len(b.seqs), MaxBadge-1)]...)
		}
		if r.Sender == m.User && !cursorStays && c.Version >= m.Version { // an earlier membership had another cursor
			readSeq, marked = max(readSeq, r.Seq), false
		}
		b.lastSeq = max(b.lastSeq, r.Seq)
	case ChangeReplace:
		if readable && b.previews(r.Seq) && r.Version > b.Preview.Version {
			b.Preview = &r
		}
	case ChangeRedact:
		b.seqs = slices.DeleteFunc(slices.Clone(b.seqs), func(seq uint64) bool { return seq == r.Seq })
	case ChangeCursor:
		readSeq = c.Member.ReadSeq
	case ChangeTruncate:
		if floor = c.FloorSeq; b.Preview != nil && b.Preview.Seq < c.FloorSeq {
			b.Preview = nil
		}
	}
	if marked { // the move of the cursor that ends the mark causes a read
		readSeq = 0
	}
	if i := slices.IndexFunc(b.seqs, func(seq uint64) bool { return seq <= readSeq || seq < floor }); i >= 0 {
		b.seqs = b.seqs[:i]
	}
	b.Count = len(b.seqs)
	return b
}

// badgeAndState returns the badge and the private state to which a change applies. If it outdates either, one read gets both.
func (f *follower) badgeAndState(ctx context.Context, d *Delivered, c *Change) (Badge, MemberState, error) {
	if b, known := f.badges[c.Stream]; !d.Member.State.outdatedBy(c) && (!f.o.Badges || known && !b.needsRead(c)) {
		return b, d.Member.State, nil
	}
	now, err := f.c.HistoryPage(ctx, c.Stream, f.user, HistoryOptions{Before: 1, Limit: 1, Badge: f.o.Badges})
	if _, removed := errors.AsType[*rpcerr.NotMemberError](err); removed { // the watch brings the removal
		return Badge{}, d.Member.State, nil
	} else if c.Kind == ChangeAnnotation { // which may yield nothing; the change of the state is still to come
		return now.Badge, d.Member.State, err
	}
	return now.Badge, now.Member.State, err
}

// setBadge stores a conversation's badge, and reports whether the caller may have seen another.
func (f *follower) setBadge(stream string, b Badge) (differs bool) {
	if !f.o.Badges {
		return false
	}
	old, known := f.badges[stream]
	f.badges[stream] = b
	samePreview := old.Preview == b.Preview || b.Preview != nil && old.previews(b.Preview.Seq) && old.Preview.Version == b.Preview.Version
	return !known || old.Count != b.Count || old.Mentions != b.Mentions || old.Replies != b.Replies || !samePreview
}
