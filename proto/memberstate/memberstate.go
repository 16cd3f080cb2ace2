// Package memberstate has the rules for the content of a member's private state (vipkvpb.MemberState), which the ranges, the
// gateways, restores and imports share. It is pure. Package mvcc stores the state.
package memberstate

import (
	"cmp"
	"slices"
	"sort"

	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// The limits of one state.
const (
	MaxDataBytes = 1 << 10
	MaxRanges    = 1000 // of hidden records
	MaxNotices   = 100
	BytesMax     = 32 << 10 // encoded
)

// CheckData checks the application's data.
func CheckData(field string, data []byte) error {
	if len(data) > MaxDataBytes {
		return rpcerr.TooLarge(field, len(data), MaxDataBytes)
	}
	return nil
}

// CheckRanges checks ranges in any order.
func CheckRanges(field string, ranges []*vipkvpb.SeqRange) error {
	if len(ranges) > MaxRanges {
		return rpcerr.TooLarge("number of ranges in "+field, len(ranges), MaxRanges)
	}
	if slices.ContainsFunc(ranges, func(r *vipkvpb.SeqRange) bool { return r.GetFirst() == 0 || r.First > r.Last }) {
		return rpcerr.Invalid(field, "each range needs a first of at least 1, and a last that is not below it")
	}
	return nil
}

// Check checks a whole state that comes from a copy. s may be nil.
func Check(field string, s *vipkvpb.MemberState) error {
	if err := cmp.Or(CheckData(field+".data", s.GetData()), CheckRanges(field+".hidden", s.GetHidden())); err != nil || s == nil {
		return err
	}
	for i, r := range s.Hidden {
		if i > 0 && r.First-1 <= s.Hidden[i-1].Last {
			return rpcerr.Invalid(field+".hidden", "the ranges must ascend, and must not overlap or touch")
		}
	}
	if len(s.Notices) > MaxNotices {
		return rpcerr.TooLarge("number of "+field+".notices", len(s.Notices), MaxNotices)
	}
	for i, n := range s.Notices {
		if n.GetRoot() >= n.GetSeq() || n.Root == 0 && !n.Mention || i > 0 && n.Seq <= s.Notices[i-1].Seq {
			return rpcerr.Invalid(field+".notices", "they must ascend, each must follow its root, and one without a root must be a mention")
		}
	}
	return nil
}

// Covering returns the one of a state's hidden ranges that has a record, or nil.
func Covering(hidden []*vipkvpb.SeqRange, seq uint64) *vipkvpb.SeqRange {
	if i := sort.Search(len(hidden), func(i int) bool { return hidden[i].Last >= seq }); i < len(hidden) && hidden[i].First <= seq {
		return hidden[i]
	}
	return nil
}

// Prune removes what has ended for good without a write to the state: because the read cursor is now readSeq, the stream's floor
// is floor, or records are hidden.
func Prune(s *vipkvpb.MemberState, readSeq, floor uint64) {
	if s.MarkedAtSeq != readSeq {
		s.UnreadFrom, s.MarkedAtSeq = 0, 0
	}
	s.Hidden = slices.DeleteFunc(s.Hidden, func(r *vipkvpb.SeqRange) bool { return r.Last < floor })
	s.Notices = slices.DeleteFunc(s.Notices, func(n *vipkvpb.Notice) bool {
		return n.Seq < floor || n.Root == 0 && n.Seq <= readSeq || Covering(s.Hidden, n.Seq) != nil
	})
}

// Clip removes what concerns the records after last. A copy's states may be newer than its records.
func Clip(s *vipkvpb.MemberState, last uint64) {
	if s.UnreadFrom > last {
		s.UnreadFrom = 0
	}
	s.Notices = slices.DeleteFunc(s.Notices, func(n *vipkvpb.Notice) bool { return n.Seq > last })
	s.Hidden = slices.DeleteFunc(s.Hidden, func(r *vipkvpb.SeqRange) bool { return r.First > last })
	if n := len(s.Hidden); n > 0 {
		s.Hidden[n-1].Last = min(s.Hidden[n-1].Last, last)
	}
}

// Erase removes all that the member has set. The notices stay, because others have caused them.
func Erase(s *vipkvpb.MemberState) { *s = vipkvpb.MemberState{Notices: s.Notices} }

// Set applies a valid request, whose ranges begin at or below the stream's last number. It does not modify the request. Ranges below the
// floor give way if there are too many.
func Set(s *vipkvpb.MemberState, r *vipkvpb.SetStateRequest, readSeq, last, floor uint64) {
	if r.Muted != nil {
		s.Muted = *r.Muted
	}
	if r.UnreadFrom != nil {
		s.UnreadFrom, s.MarkedAtSeq = min(*r.UnreadFrom, last), readSeq
	}
	if r.Data != nil {
		s.Data = r.Data
	}
	all := s.Hidden
	for _, h := range r.Hide {
		all = append(all, &vipkvpb.SeqRange{First: h.First, Last: min(h.Last, last)})
	}
	slices.SortFunc(all, func(a, b *vipkvpb.SeqRange) int { return cmp.Compare(a.First, b.First) })
	s.Hidden = all[:0]
	for _, h := range all {
		if n := len(s.Hidden); n > 0 && h.First-1 <= s.Hidden[n-1].Last {
			s.Hidden[n-1].Last = max(s.Hidden[n-1].Last, h.Last)
		} else {
			s.Hidden = append(s.Hidden, h)
		}
	}
	if len(s.Hidden) <= MaxRanges {
		floor = 0
	}
	Prune(s, readSeq, floor)
}

// Notify adds the notice of the stream's newest record, and reports whether the state has changed.
func Notify(s *vipkvpb.MemberState, n *vipkvpb.Notice, floor uint64) bool {
	if s.Notices = append(s.Notices, n); len(s.Notices) <= MaxNotices {
		return true
	}
	oldest := max(0, slices.IndexFunc(s.Notices, func(n *vipkvpb.Notice) bool { return n.Seq < floor || !n.Mention }))
	s.Notices = slices.Delete(s.Notices, oldest, oldest+1)
	return oldest != MaxNotices
}

// ReadThread ends the notices of a thread up to a number, or those of all threads if root is 0. It reports whether there were any.
func ReadThread(s *vipkvpb.MemberState, root, seq uint64) bool {
	before := len(s.Notices)
	s.Notices = slices.DeleteFunc(s.Notices, func(n *vipkvpb.Notice) bool {
		return n.Root != 0 && (root == 0 || n.Root == root) && n.Seq <= seq
	})
	return len(s.Notices) < before
}

// ReadUpTo returns the number after which a member's badge counts records.
func ReadUpTo(m *vipkvpb.Member) uint64 {
	if from := m.State.GetUnreadFrom(); from != 0 {
		return min(m.ReadSeq, from-1)
	}
	return m.ReadSeq
}
