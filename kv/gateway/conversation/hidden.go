package conversation

import (
	"cmp"
	"math"
	"slices"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/proto/memberstate"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
)

const (
	// hiddenPagesMax bounds the pages that one History reads in search of a record that is not hidden.
	hiddenPagesMax = 8
	// recordWorkBytes is the size of a record that counts once more in HistoryResponse.scanned.
	recordWorkBytes = 1 << 10
)

// ReadUnhidden returns the page of History for a request, without the records that its member has hidden. read returns the page
// with them.
func ReadUnhidden(r *vipkvpb.HistoryRequest, read func(*vipkvpb.HistoryRequest) (*vipkvpb.HistoryResponse, error)) (*vipkvpb.HistoryResponse, error) {
	var scanned, searched uint32 // each page of a filter or with replies has a budget of its own, so searched limits their sum
	var skipped *vipkvpb.HistoryResponse
	for pages := 1; ; pages++ {
		page, err := read(r)
		if err != nil {
			return nil, err
		}
		// The skipped records may be visible again. A device notices that only if it gets the state that has hidden them.
		if skipped != nil && skipped.Member.GetState().GetHiddenSince() != page.Member.GetState().GetHiddenSince() {
			skipped.Scanned += page.Scanned + uint32(len(page.Records))
			return skipped, nil
		}
		found := len(page.Records)
		searched, page.Scanned = searched+page.Scanned, page.Scanned+scanned
		spent := pages == hiddenPagesMax || searched >= mvcc.SearchWorkMax
		if dropHidden(r, page); found == 0 || len(page.Records)+len(page.Threads) > 0 || !page.More || spent {
			return page, nil
		}
		if r, scanned, skipped = gproto.CloneOf(r), page.Scanned, page; r.Reverse {
			r.BeforeSeq = page.ResumeSeq
		} else {
			r.AfterSeq = page.ResumeSeq
		}
	}
}

// dropHidden removes the hidden records from a page, and lets the next page begin after a hidden range that it need not read.
func dropHidden(r *vipkvpb.HistoryRequest, page *vipkvpb.HistoryResponse) {
	hidden := page.Member.GetState().GetHidden()
	if len(hidden) == 0 {
		return
	}
	page.Records = slices.DeleteFunc(page.Records, func(rec *vipkvpb.Record) bool {
		drop := memberstate.Covering(hidden, rec.Seq) != nil
		if drop {
			page.Scanned += uint32(1 + len(rec.Body)/recordWorkBytes)
		}
		return drop
	})
	page.Threads = slices.DeleteFunc(page.Threads, func(t *vipkvpb.Thread) bool { return memberstate.Covering(hidden, t.Root) != nil })
	if !page.More {
		return
	}
	if r.Reverse {
		if next := memberstate.Covering(hidden, page.ResumeSeq-1); next != nil {
			page.ResumeSeq, page.More = next.First, next.First > max(r.AfterSeq+1, page.Member.FirstSeq, page.Head.FloorSeq)
		}
	} else if next := memberstate.Covering(hidden, page.ResumeSeq+1); next != nil && !mayChangeThreads(r, page, next) {
		page.ResumeSeq, page.More = next.Last, next.Last < min(cmp.Or(r.BeforeSeq, math.MaxUint64)-1, page.Head.LastSeq)
	}
	if !page.More {
		page.ResumeSeq = 0
	}
}

// mayChangeThreads reports whether a sync must read a hidden range. A hidden reply still counts in its thread, whose root precedes it
// and may be visible.
func mayChangeThreads(r *vipkvpb.HistoryRequest, page *vipkvpb.HistoryResponse, hidden *vipkvpb.SeqRange) bool {
	return r.Replies && r.ChangedAfter != 0 && hidden.First > firstVisible(page)
}
