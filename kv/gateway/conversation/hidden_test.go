package conversation

import (
	"testing"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// Each page finds one record, which the member has hidden.
func TestHiddenRecordsDoNotMultiplyTheBudgetOfASearch(t *testing.T) {
	for work, want := range map[uint32]int{0: hiddenPagesMax, filterWorkMax: 1} {
		member, pages := &vipkvpb.Member{State: &vipkvpb.MemberState{}}, 0
		page, err := ReadUnhidden(&vipkvpb.HistoryRequest{}, func(r *vipkvpb.HistoryRequest) (*vipkvpb.HistoryResponse, error) {
			pages++
			seq := r.AfterSeq + 1
			member.State.Hidden = []*vipkvpb.SeqRange{{First: seq, Last: seq}}
			return &vipkvpb.HistoryResponse{Member: member, Records: []*vipkvpb.Record{{Seq: seq}}, More: true, ResumeSeq: seq, Scanned: work}, nil
		})
		if err != nil || pages != want || !page.More {
			t.Errorf("with %d records for each page: read %d pages, want %d; %v", work, pages, want, err)
		}
	}
}

func TestSkippedRecordsComeWithTheStateThatHasHiddenThem(t *testing.T) {
	page, err := ReadUnhidden(&vipkvpb.HistoryRequest{}, func(r *vipkvpb.HistoryRequest) (*vipkvpb.HistoryResponse, error) {
		member, seq := &vipkvpb.Member{}, r.AfterSeq+1
		if seq == 1 { // the state is cleared after the first read
			member.State = &vipkvpb.MemberState{HiddenSince: 7, Hidden: []*vipkvpb.SeqRange{{First: 1, Last: 1}}}
		}
		return &vipkvpb.HistoryResponse{Member: member, Records: []*vipkvpb.Record{{Seq: seq}}, More: true, ResumeSeq: seq}, nil
	})
	if err != nil || page.Member.State.GetHiddenSince() != 7 || len(page.Records) > 0 || !page.More || page.ResumeSeq != 1 {
		t.Errorf("got %v, %v", page, err)
	}
}

// A page ends before the hidden record 6, or within the hidden records.
func TestASyncOfThreadsReadsHiddenReplies(t *testing.T) {
	for name, c := range map[string]struct {
		req         *vipkvpb.HistoryRequest
		first, want uint64
	}{
		"a sync with replies":       {&vipkvpb.HistoryRequest{ChangedAfter: 1, Replies: true}, 6, 5},
		"no visible root before it": {&vipkvpb.HistoryRequest{ChangedAfter: 1, Replies: true}, 1, 8},
		"a sync without replies":    {&vipkvpb.HistoryRequest{ChangedAfter: 1}, 6, 8},
		"no sync":                   {&vipkvpb.HistoryRequest{Replies: true}, 6, 8},
	} {
		state := &vipkvpb.MemberState{Hidden: []*vipkvpb.SeqRange{{First: c.first, Last: 8}}}
		page := &vipkvpb.HistoryResponse{Head: &vipkvpb.HeadResponse{LastSeq: 9}, Member: &vipkvpb.Member{FirstSeq: 1, State: state}, More: true, ResumeSeq: 5}
		if dropHidden(c.req, page); !page.More || page.ResumeSeq != c.want {
			t.Errorf("%s: the next page begins after %d, want %d", name, page.ResumeSeq, c.want)
		}
	}
}
