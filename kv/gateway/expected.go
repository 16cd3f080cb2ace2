package gateway

import (
	"github.com/vipkv/vipkv/kv/gateway/admission"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// expectedBatchBytes is the advance charge for an answer that may be large, such as that of a batch of reads or a list
// of streams. When the answer is ready, a charge for its real size replaces the advance charge.
const expectedBatchBytes = 512 << 10

// outcomeBytes is the approximate size of the answer to one append of a batch.
const outcomeBytes = 64

// chargeExpected charges the expected size of a request's answer before the request is executed. For a paged read, it
// may also lower the page size to fit the tenant's remaining quota. The client then needs more pages. A request that
// acquires a lock is not charged for its answer, but counted under the limit for waiting calls (Share.WaitForLock).
func chargeExpected(s *admission.Share, request any) error {
	switch r := request.(type) {
	case *vipkvpb.ScanRequest:
		return chargePage(s, &r.MaxBytes)
	case *vipkvpb.ReadRequest:
		return chargePage(s, &r.MaxBytes)
	case *vipkvpb.BatchLastRequest:
		return chargePage(s, &r.MaxBytes)
	case *vipkvpb.ChangesRequest:
		if err := chargePage(s, &r.MaxBytes); err != nil || r.WaitMs == 0 {
			return err
		}
		return s.WaitForChanges()
	case *vipkvpb.HistoryRequest:
		return chargePage(s, &r.MaxBytes)
	case *vipkvpb.InboxRequest:
		if err := chargePage(s, &r.MaxBytes); err != nil || r.WaitMs == 0 {
			return err
		}
		return s.WaitForChanges()
	case *vipkvpb.BatchAppendRequest: // the handler refuses more than MaxAppendRecords appends
		return s.Expect(outcomeBytes * min(len(r.Appends), mvcc.MaxAppendRecords))
	case *vipkvpb.LockRequest:
		if !r.Release && !r.Renew {
			return s.WaitForLock(len(r.Holds) > 0 || r.Turn != nil)
		}
	case *vipkvpb.DeleteRangeRequest:
		return s.Expect(expectedBatchBytes) // the answer is small, but the tombstones need memory
	case *vipkvpb.BatchGetRequest, *vipkvpb.BatchHeadRequest, *vipkvpb.ListRequest,
		*vipkvpb.VersionsRequest, *vipkvpb.LocksRequest, *vipkvpb.MembersRequest:
		return s.Expect(expectedBatchBytes)
	}
	if s.Rule.Writes || s.Rule.Public { // these answers are small, and not charged in advance
		return nil
	}
	return s.ExpectPredicted()
}

// chargePage charges a page of results in advance. *maxBytes is the requested page size, or 0 for the maximum.
// chargePage replaces it with the size that admission allows. If the requested size is too large, chargePage does
// nothing, because the handler will refuse the request.
func chargePage(s *admission.Share, maxBytes *uint32) error {
	if *maxBytes > mvcc.MaxPageBytes {
		return nil
	}
	want := int(*maxBytes)
	if want == 0 {
		want = mvcc.MaxPageBytes
	}
	n, err := s.ExpectPage(want)
	*maxBytes = uint32(n)
	return err
}
