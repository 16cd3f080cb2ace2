package conversation

import (
	"context"
	"slices"

	gproto "google.golang.org/protobuf/proto"

	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// A recall does not know whom its record has notified, and may happen in another range than theirs. So notices stay in their
// rows, and this file leaves out those of recalled records. It reads records only where the head cannot rule that out.

// recalls is what one read has found out about the noticed records of each conversation, by stream.
type recalls map[string]recalled

type recalled struct {
	checkedUpTo uint64
	seqs        []uint64
}

// findRecalls checks the notices that may be recalled, unless known has the answer. Some conversations may be nil. It returns
// the work.
func (s *Service) findRecalls(ctx context.Context, list []*vipkvpb.Conversation, known *recalls) (uint32, error) {
	var scans []*internalpb.BadgeScan
	for _, v := range list {
		state := v.GetMember().GetState()
		if state == nil {
			continue
		}
		r := (*known)[string(v.Stream)]
		if scan := mvcc.NewNoticeScan(v.Stream, state, r.checkedUpTo); scan != nil {
			if scans = append(scans, scan); *known == nil {
				*known = recalls{}
			}
			(*known)[string(v.Stream)] = recalled{scan.NextSeq, r.seqs}
		}
	}
	if len(scans) == 0 {
		return 0, nil
	}
	_, work, err := s.scanBadges(ctx, scans, 0)
	for _, scan := range scans {
		r := (*known)[string(scan.Stream)]
		(*known)[string(scan.Stream)] = recalled{r.checkedUpTo, append(r.seqs, scan.Recalled...)}
	}
	return work, err
}

// count returns the numbers of a conversation's mentions and replies.
func (known recalls) count(v *vipkvpb.Conversation) (mentions, replies uint32) {
	gone := known[string(v.Stream)].seqs
	for _, n := range v.Member.GetState().GetNotices() {
		switch {
		case slices.Contains(gone, n.Seq):
		case n.Mention:
			mentions++
		default:
			replies++
		}
	}
	return mentions, replies
}

// finish takes the recalled notices out of a conversation's state, and counts the others in its badge, if it has one.
func (known recalls) finish(v *vipkvpb.Conversation) {
	state, gone := v.Member.State, known[string(v.Stream)].seqs
	state.Notices = slices.DeleteFunc(state.Notices, func(n *vipkvpb.Notice) bool {
		n.MaybeRecalled = false
		return slices.Contains(gone, n.Seq)
	})
	if v.Badge != nil {
		v.Badge.Mentions, v.Badge.Replies = known.count(v)
	}
}

// finishNotices applies recalls.finish to the conversations of a page.
func (in *inbox) finishNotices(ctx context.Context, page []*vipkvpb.Conversation) error {
	work, err := in.findRecalls(ctx, page, &in.recalls)
	if err != nil {
		return err
	}
	in.scanned += work
	for i, v := range page {
		if len(v.Member.GetState().GetNotices()) == 0 {
			continue
		}
		if in.copy != nil { // other calls may share it
			page[i] = gproto.CloneOf(v)
		}
		in.recalls.finish(page[i])
	}
	return nil
}

// FinishNotices takes the recalled notices out of a page of History, and counts the others in its badge, if it has one.
func (s *Service) FinishNotices(ctx context.Context, stream []byte, page *vipkvpb.HistoryResponse) error {
	if len(page.Member.GetState().GetNotices()) == 0 {
		return nil
	}
	var known recalls
	v := &vipkvpb.Conversation{Stream: stream, Member: page.Member, Badge: page.Badge}
	work, err := s.findRecalls(ctx, []*vipkvpb.Conversation{v}, &known)
	known.finish(v)
	page.Scanned += work
	return err
}
