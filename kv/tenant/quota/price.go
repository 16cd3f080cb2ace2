package quota

import (
	"strings"

	"google.golang.org/grpc/codes"

	"github.com/vipkv/vipkv/proto/codec"
	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// The prices, which docs/tenants/quotas.md publishes. They depend only on what the caller sends and receives, so a caller can
// check its bill.
const (
	writeUnitBytes         = 1 << 10
	readUnitBytes          = 4 << 10
	itemBytes              = 64  // what each item of a page counts besides its own bytes
	seekUnits              = 10  // a Seek reads one record for each doubling of the stream
	eraseUnits             = 10  // an EraseUser also reads the records of other users
	reportUnits            = 10  // a report adds up many rows
	watchIDBytes           = 16  // what each further watch that gets an event counts
	turnUnitKeys           = 64  // keys and spans of a turn
	inboxUnitConversations = 10  // an Inbox reads all of the user's conversations
	scannedPerUnit         = 100 // see InboxResponse.scanned
)

// isFree reports whether a method costs nothing and is never refused. Clients call these methods by themselves.
func isFree(method string) bool {
	return method == vipkvpb.KV_Locate_FullMethodName || method == vipkvpb.KV_Progress_FullMethodName ||
		strings.HasPrefix(method, "/grpc.") ||
		method == vipkvpb.Watch_Subscribe_FullMethodName // its starts and messages are billed one by one
}

// answerKind groups the calls whose answers tend to cost the same.
type answerKind uint8

const (
	fixedAnswer answerKind = iota // not estimated
	valueAnswer
	pageAnswer
	answerKinds
)

// price is what is known of a call's price from its request.
type price struct {
	units    int64 // at least 1
	addsData bool
	answer   answerKind
}

// add adds the price of a part of a Commit.
func (p *price) add(part price) {
	p.units, p.addsData = p.units+part.units, p.addsData || part.addsData
}

// started returns the number of blocks that n bytes begin, and at least 1.
func started(n, blockBytes int) int64 { return int64(max(1, (n+blockBytes-1)/blockBytes)) }

// writeUnits is the price of writing or deleting one key or record.
func writeUnits(key, value []byte) int64 {
	return started(len(value), writeUnitBytes) + int64(len(key)/writeUnitBytes)
}

func appendUnits(r *vipkvpb.AppendRequest) (units int64) {
	for _, record := range r.GetRecords() {
		units += writeUnits(nil, record.GetBody())
	}
	return units
}

// priceOf returns the price of a request. A request that it does not list costs one unit.
func priceOf(request any) (p price) {
	switch r := request.(type) {
	case *vipkvpb.GetRequest:
		p.answer = valueAnswer
	case *vipkvpb.PutRequest:
		p.units, p.addsData = writeUnits(r.Key, r.Value), true
	case *vipkvpb.DeleteRequest:
		p.units = writeUnits(r.Key, nil)
	case *vipkvpb.AddRequest:
		p.units, p.addsData = writeUnits(r.Key, nil), true
	case *vipkvpb.AddExpiringRequest:
		p.units, p.addsData = writeUnits(r.Key, nil), true
	case *vipkvpb.SetMaxRequest:
		p.units, p.addsData = writeUnits(r.Key, nil), true
	case *vipkvpb.CommitRequest:
		p.units, p.addsData = int64(len(r.Conditions)+len(r.Unchanged)+len(r.MemberConditions)), len(r.Appends) > 0
		for _, m := range r.Mutations {
			p.units += writeUnits(m.GetKey(), m.GetValue())
			p.addsData = p.addsData || !m.GetDelete() && !savesCursor(r, m)
		}
		for _, a := range r.Appends {
			p.units += appendUnits(a)
		}
		for _, send := range r.Sends {
			p.add(priceOf(send))
		}
		for _, change := range r.MemberChanges {
			p.add(priceOf(change))
		}
	case *vipkvpb.LockRequest:
		p.units = started(len(r.Turn.GetReads())+len(r.Turn.GetScans())+len(r.Turn.GetWrites()), turnUnitKeys)
	case *vipkvpb.AppendRequest:
		p.units, p.addsData = appendUnits(r), true
	case *vipkvpb.BatchAppendRequest:
		p.addsData = true
		for _, a := range r.Appends {
			p.units += appendUnits(a)
		}
	case *vipkvpb.ReplaceRequest:
		p.units, p.addsData = writeUnits(nil, r.Body), true
	case *vipkvpb.BatchGetRequest:
		p.units, p.answer = int64(len(r.Keys)), pageAnswer
	case *vipkvpb.AppendRememberedRequest:
		p.units, p.addsData = appendUnits(r.Append)+int64(len(r.Append.GetRecords())), true
	case *vipkvpb.GetOwnReportRequest:
		p.units = reportUnits
	case *vipkvpb.SeekRequest:
		p.units = seekUnits
	case *vipkvpb.BatchLastRequest:
		p.units, p.answer = int64(len(r.Streams)), pageAnswer
	case *vipkvpb.BatchHeadRequest:
		p.units = int64(len(r.Streams))
	case *vipkvpb.SendRequest:
		if p.units, p.addsData = writeUnits(nil, r.Body), true; r.RememberMs != 0 {
			p.units++
		}
		p.units += int64(len(r.Options.GetNotify()) + len(r.Options.GetFollowers()))
	case *vipkvpb.ImportRequest: // each sender may need an entry in the index
		senders := map[string]bool{"": true}
		for _, record := range r.Append.GetRecords() {
			senders[record.GetSender()] = true
		}
		p.units, p.addsData = appendUnits(r.Append)+int64(len(senders)-1), true
	case *vipkvpb.SetMembersRequest: // a member's row, and its entry in the index
		p.units, p.addsData = 2*int64(len(r.Set)+len(r.Remove)), len(r.Set) > 0 || r.Record != nil
		if r.Record != nil {
			p.units += writeUnits(nil, r.Record.Body)
		}
	case *vipkvpb.SetMembersIfRequest:
		if r.Change != nil {
			p = priceOf(r.Change)
		}
		p.units += int64(len(r.Conditions))
	case *vipkvpb.AmendRequest:
		p.units, p.addsData = writeUnits(nil, r.Body), !r.Redact
	case *vipkvpb.AnnotateRequest:
		if p.units, p.addsData = writeUnits(nil, r.Value), len(r.Value) > 0 || r.Imported; r.Imported {
			p.units += 2 // the user's entry in the index is written twice
		}
	case *vipkvpb.SetStateRequest: // the state, and the row that recognises a retry
		p.units, p.addsData = 2, len(r.Data) > 0 || len(r.Hide) > 0
	case *vipkvpb.EraseUserRequest, *vipkvpb.EraseUserBeforeRequest:
		p.units = eraseUnits
	case *vipkvpb.HistoryRequest:
		p.units, p.answer = 1, pageAnswer
		for _, ms := range [...]int64{r.Filter.GetSinceMs(), r.Filter.GetBeforeMs()} {
			if ms != 0 {
				p.units += seekUnits
			}
		}
	case *vipkvpb.ScanRequest, *vipkvpb.ReadRequest, *vipkvpb.ListRequest, *vipkvpb.ChangesRequest,
		*vipkvpb.MembersRequest, *vipkvpb.InboxRequest:
		p.answer = pageAnswer
	}
	p.units = max(p.units, 1)
	return p
}

// surchargeOf returns what an answer adds to the price of its request. It is negative for a batch with appends that the
// cluster could not carry out.
func surchargeOf(request, answer any) (units int64) {
	pageBytes := 0
	switch a := answer.(type) {
	case *vipkvpb.GetResponse:
		return started(len(a.GetValue()), readUnitBytes) - 1
	case *vipkvpb.BatchGetResponse:
		for _, item := range a.GetItems() {
			units += started(len(item.Value), readUnitBytes) - 1
		}
		return units
	case *vipkvpb.BatchLastResponse:
		for _, last := range a.GetStreams() {
			units += started(len(last.GetRecord().GetBody()), readUnitBytes) - 1
		}
		return units
	case *vipkvpb.ListConsumersResponse:
		return int64(max(len(a.GetConsumers()), 1)) - 1
	case *vipkvpb.DeleteRangeResponse:
		return int64(max(a.GetDeleted(), 1)) - 1
	case *vipkvpb.BatchAppendResponse:
		return -unitsOfAppends(request, a, func(outcome codes.Code) bool { return !costsFullPrice(outcome) })
	case *vipkvpb.ScanResponse:
		for _, item := range a.GetItems() {
			pageBytes += itemBytes + len(item.Key) + len(item.Value)
		}
	case *vipkvpb.ReadResponse:
		pageBytes = recordBytes(a, codec.EncodedRecords(a))
	case *vipkvpb.HistoryResponse:
		pageBytes = recordBytes(a, codec.EncodedRecords(a)) + len(a.GetBadge().GetPreview().GetBody()) + a.GetMember().GetState().SizeVT()
		units = int64(a.GetScanned() / scannedPerUnit)
	case *vipkvpb.MembersResponse:
		for _, m := range a.GetMembers() {
			pageBytes += itemBytes + len(m.User) + len(m.Data) + m.State.SizeVT()
		}
	case *vipkvpb.InboxResponse:
		units = int64((a.GetTotal()-a.GetCached())/inboxUnitConversations + a.GetScanned()/scannedPerUnit)
		for _, c := range a.GetConversations() {
			pageBytes += itemBytes + len(c.Stream) + len(c.LastRecord.GetBody()) + len(c.Badge.GetPreview().GetBody()) + c.Annotation.SizeVT()
			pageBytes += c.Member.GetState().SizeVT()
		}
	case *vipkvpb.EraseUserResponse:
		return int64(a.GetRecords()) + int64(a.GetConversations())
	case *vipkvpb.ChangesResponse:
		pageBytes = changeBytes(a.GetChanges())
	case *vipkvpb.SubscribeResponse:
		for _, event := range a.GetEvents() {
			if len(event.Changes) > 0 { // they are sent once
				pageBytes += changeBytes(event.Changes) + (len(event.Ids)-1)*watchIDBytes
			}
		}
	case *vipkvpb.ListResponse:
		for _, stream := range a.GetStreams() {
			pageBytes += itemBytes + len(stream.Stream)
		}
	}
	return units + started(pageBytes, readUnitBytes) - 1
}

// recordPage is the answer to a Read or History.
type recordPage interface {
	GetHead() *vipkvpb.HeadResponse
	GetRecords() []*vipkvpb.Record
	GetAnnotation() *vipkvpb.Annotation
}

func recordBytes(page recordPage, encoded []byte) int {
	count, n := codec.CountRecords(encoded)
	if n += count * itemBytes; page.GetHead().GetAnnotated() {
		n += codec.AnnotationBytes(encoded) + page.GetAnnotation().SizeVT()
	}
	for _, record := range page.GetRecords() {
		n += itemBytes + len(record.Body) + record.Annotations.SizeVT()
	}
	return n
}

// unitsOfAppends returns the price of those appends of a BatchAppend whose outcome matches. It is 0 for other calls.
func unitsOfAppends(request, answer any, matches func(outcome codes.Code) bool) (units int64) {
	batch, _ := request.(*vipkvpb.BatchAppendRequest)
	a, _ := answer.(*vipkvpb.BatchAppendResponse)
	for i, appended := range batch.GetAppends() {
		if i < len(a.GetOutcomes()) && matches(codeOf(a.Outcomes[i].GetError())) {
			units += appendUnits(appended)
		}
	}
	return units
}

func changeBytes(changes []*vipkvpb.Change) (n int) {
	for _, c := range changes {
		n += itemBytes + len(c.Key) + len(c.Value) + len(c.Record.GetBody()) + len(c.Member.GetData()) + len(c.Annotation.GetValue())
	}
	return n
}

// costsFullPrice reports whether a call with this outcome was evaluated against the tenant's data, like one whose
// condition has failed.
func costsFullPrice(outcome codes.Code) bool {
	return outcome == codes.OK || outcome == codes.FailedPrecondition || outcome == codes.OutOfRange ||
		outcome == codes.NotFound
}

// mayHaveRun reports whether a failed call may have been carried out.
func mayHaveRun(outcome codes.Code) bool {
	return outcome == codes.Canceled || outcome == codes.DeadlineExceeded || outcome == codes.Unknown
}

// codeOf returns the outcome of one part of a batch.
func codeOf(detail *vipkvpb.ErrorDetail) codes.Code {
	if detail == nil {
		return codes.OK
	}
	if err := rpcerr.FromDetail(detail); err != nil {
		return err.Code()
	}
	return codes.Unknown
}
