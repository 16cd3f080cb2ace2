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
