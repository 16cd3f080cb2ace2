package mvcc

import (
	"cmp"
	"errors"
	"fmt"
	"math"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/codec"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/storage"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

func validHistory(r *vipkvpb.HistoryRequest) error {
	if r.ChangedAfter != 0 && r.Reverse {
		return rpcerr.Invalid("reverse", "cannot be combined with changed_after")
	}
	return cmp.Or(validStream(r.Stream), ValidUser("user", r.User), validPage(r), validFilter(r.Filter))
}

// readOfHistory returns the Read for a History that may see the records after a sequence number.
func readOfHistory(r *vipkvpb.HistoryRequest, hiddenUpTo uint64) *vipkvpb.ReadRequest {
	return &vipkvpb.ReadRequest{Stream: r.Stream, AfterSeq: max(r.AfterSeq, hiddenUpTo), BeforeSeq: r.BeforeSeq,
		Reverse: r.Reverse, Limit: r.Limit, MaxBytes: r.MaxBytes, Annotations: r.Annotations}
}

func (c *Command) history(r *vipkvpb.HistoryRequest) error {
	c.initRead(KindLatest, c.headKey(r.Stream))
	c.Cache, c.ReadsMembers = CacheStreams, true
	c.run = func(e *eval) (gproto.Message, error) {
		if !c.Continued {
			return e.history(r)
		}
		e.withSets = r.Annotations
		resp, want := &vipkvpb.HistoryResponse{}, seqSpan{r.AfterSeq + 1, r.BeforeSeq}
		s := streamKeys{keys.StreamPrefix(e.Tenant, r.Stream)}
		if err := e.checkInRange(s.record(want.lo)); err != nil {
			return nil, err
		}
		return resp, e.changedRecords(s, r, want, resp)
	}
	return validHistory(r)
}

// history is the first command of a History, in the tail range. It sets e.resume like a Read.
func (e *eval) history(r *vipkvpb.HistoryRequest) (*vipkvpb.HistoryResponse, error) {
	s := streamKeys{keys.StreamPrefix(e.Tenant, r.Stream)}
	h, err := e.readHead(s)
	if err != nil {
		return nil, err
	}
	m, err := e.requireMember(s, r.User)
	if err != nil {
		return nil, err
	}
	c, err := e.readCursor(s, r.User)
	if err != nil {
		return nil, err
	}
	m.ReadSeq = c.seq
	if err := e.addState(s, &h, m); err != nil {
		return nil, err
	}
	e.mayEncode = e.mayEncode && len(m.State.GetHidden()) == 0 // the gateway takes hidden records out of the page
	resp, read := &vipkvpb.HistoryResponse{Head: h.response(), Member: m}, readOfHistory(r, hiddenUpTo(&h, m))
	resp.Head.LastTimeMs, err = e.lastTime(s, &h)
	if err == nil && r.Badge {
		resp.Badge, err = e.plainBadge(s, &h, m)
	}
	if err != nil {
		return nil, err
	}
	if r.ChangedAfter != 0 || Searches(r.Filter) {
		if e.withSets = r.Annotations && h.annotated; e.withSets {
			if resp.Annotation, err = e.streamAnnotation(s, resp.Head); err != nil {
				return nil, err
			}
		}
		if r.ChangedAfter == 0 { // FilterRequests find the records
			return resp, nil
		}
		want := seqSpan{min(read.AfterSeq, h.last) + 1, min(cmp.Or(r.BeforeSeq, math.MaxUint64), h.last+1)}
		return resp, e.changedRecords(s, r, want, resp)
	}
	page, resume, err := e.read(read, false)
	resp.Records, resp.More, resp.Annotation, e.resume = page.GetRecords(), page.GetMore(), page.GetAnnotation(), resume
	resp.Head.AnnotationDeleted = page.GetHead().GetAnnotationDeleted()
	if records := codec.EncodedRecords(page); records != nil {
		if codec.SetEncodedRecords(resp, records); resp.More {
			resp.ResumeSeq = e.lastEncoded
		}
	}
	return resp, err
}

// changedRecords adds the records of want that are newer than r.ChangedAfter. If the page has room for some that lie in
// another range, it sets e.resume to the first sequence number there.
func (e *eval) changedRecords(s streamKeys, r *vipkvpb.HistoryRequest, want seqSpan, resp *vipkvpb.HistoryResponse) (err error) {
	own := e.seqsInRange(s)
	if want.empty() || r.ChangedAfter >= uint64(keys.NewestVersion) {
		return nil
	} else if want.lo < own.lo {
		e.resume = encodeSeq(want.lo)
		return nil
	}
	lower, upper := keys.DataSpan(s.record(want.lo), s.record(min(want.hi, own.hi)))
	it, err := e.Reader.NewIter(storage.IterOptions{Lower: lower, Upper: upper,
		MinTS: r.ChangedAfter + 1, MaxTS: uint64(keys.NewestVersion)})
	if err != nil {
		return fmt.Errorf("read records: %w", err)
	}
	defer func() { err = errors.Join(err, it.Close()) }()
	limit, bytesLeft := pageLimits(r, defaultReadItems)
	var added uint64 // the last record of the page
	filter := e.newChangeFilter(s, r)
	for ok, visits := it.SeekGE(lower), 0; ok; ok, visits = s.nextRecordOrSummary(it), visits+1 {
		k, v := it.Item()
		f, err := parseItem(k, v)
		seq, seqErr := recordSeq(s, k)
		if err = cmp.Or(err, seqErr); err != nil {
			return err
		}
		if filter.full() && !inAnnotationSet(s.rowOf(k)) {
			resp.More, resp.ResumeSeq = true, seq-1
			return nil
		}
		var rec *vipkvpb.Record
		// A record's tombstone is from a concurrent purge. A summary counts unless its record was just added.
		changed := uint64(f.ts) > r.ChangedAfter && (f.kind == kindRecord || f.kind == kindRow && e.withSets && seq != added)
		if changed {
			if changed, err = filter.selects(seq, f, resp); err != nil {
				return err
			}
		}
		if changed {
			if rec, err = e.changedRecord(s, seq, f); err != nil {
				return err
			}
			bytesLeft -= recordBytes(rec)
		}
		if n := len(resp.Records); visits == maxScanVisits || rec != nil && (n == limit || bytesLeft < 0 && n > 0) {
			resp.More, resp.ResumeSeq = true, max(seq-1, added)
			return nil
		}
		if rec != nil {
			resp.Records, added = append(resp.Records, rec), seq
		}
	}
	if own.hi < want.hi {
		e.resume = encodeSeq(own.hi)
	}
	return nil
}

// changedRecord returns a record for changedRecords or a filter. It looks the record up, unless f is its newest version.
func (e *eval) changedRecord(s streamKeys, seq uint64, f foundVersion) (rec *vipkvpb.Record, err error) {
	if f.kind != kindRecord {
		if f, err = e.lookup(s.record(seq), 0); err != nil {
			return nil, err
		}
	}
	if rec, err = e.recordAt(s, seq, &f, false); err == nil && e.withSets {
		rec.Annotations, err = e.annotationsOf(s, seq)
	}
	return rec, err
}

// historyRangesMax bounds the ranges that one History with changed_after reads.
const historyRangesMax = 16

// HistoryPlan drives a History. Its first command goes to the range of the stream's tail, which checks the membership.
// Further commands read older records from other ranges. If the filter Searches and there is no changed_after, the page gets no
// records: the caller finds them with FilterRequests. HistoryResponse.threads only names the threads of changed replies.
type HistoryPlan struct {
	Encoded bool // like ReadPlan.Encoded

	tenant proto.TenantID
	req    *vipkvpb.HistoryRequest
	resp   *vipkvpb.HistoryResponse // nil before the first response

	read *ReadPlan // nil with changed_after or a filter, and after an encoded page
	// With changed_after: the sequence number at which the next range continues, or 0, and the commands so far.
	next     uint64
	commands int
}

// NewHistoryPlan validates the request and returns a plan for it.
func NewHistoryPlan(tenant proto.TenantID, req *vipkvpb.HistoryRequest) (p *HistoryPlan, err error) {
	p = &HistoryPlan{tenant: tenant, req: req}
	if err = validHistory(req); err == nil && req.ChangedAfter == 0 && !Searches(req.Filter) {
		p.read, err = NewReadPlan(tenant, readOfHistory(req, 0))
	}
	return p, err
}

// Next returns the command to send; ok is false when the page is complete.
func (p *HistoryPlan) Next() (step Step, ok bool) {
	first := Step{Route{Key: keys.StreamTail(p.tenant, p.req.Stream)}, Request{Tenant: p.tenant, Message: p.req, Encoded: p.Encoded}}
	if p.read != nil {
		if step, ok = p.read.Next(); ok && !step.Request.Continued {
			step = first
		}
		return step, ok
	}
	if p.resp == nil {
		return first, true
	} else if p.next == 0 {
		return Step{}, false
	}
	part := gproto.CloneOf(p.req)
	part.AfterSeq, part.BeforeSeq = p.next-1, min(cmp.Or(p.req.BeforeSeq, math.MaxUint64), p.resp.Head.LastSeq+1)
	return Step{Route{Key: keys.StreamRecord(p.tenant, p.req.Stream, p.next)},
		Request{Tenant: p.tenant, Message: part, Continued: true}}, true
}

// Answer takes the response to the command that Next returned.
func (p *HistoryPlan) Answer(resp *Response) error {
	part := AnswerOf[*vipkvpb.HistoryResponse](resp)
	scannedBefore := p.resp.GetScanned()
	if part.GetMember() != nil {
		p.resp = part
	}
	switch {
	case p.resp == nil:
		return errAnswer
	case codec.EncodedRecords(part) != nil:
		p.read = nil
		return nil
	case p.read != nil && part == nil:
		return p.read.Answer(resp)
	case p.read != nil:
		p.read.req = readOfHistory(p.req, part.Member.GetFirstSeq()-1)
		page := &vipkvpb.ReadResponse{Head: part.Head, Records: part.Records, More: part.More}
		return p.read.Answer(&Response{Message: page, ResumeKey: resp.ResumeKey})
	case part == nil || len(resp.ResumeKey) != 0 && len(resp.ResumeKey) != seqBytes:
		return errAnswer
	}
	p.resp.Records, p.resp.More, p.resp.ResumeSeq, p.next = part.Records, part.More, part.ResumeSeq, 0
	p.resp.Threads, p.resp.Scanned = part.Threads, scannedBefore+part.Scanned
	if p.commands++; len(resp.ResumeKey) == 0 {
		return nil
	}
	if next := decodeSeq(resp.ResumeKey); len(part.Records)+len(part.Threads) == 0 && p.commands < historyRangesMax &&
		p.resp.Scanned < SearchWorkMax {
		p.next = next
	} else {
		p.resp.More, p.resp.ResumeSeq = true, next-1
	}
	return nil
}

// Response returns the page. It is complete when Next has returned false.
func (p *HistoryPlan) Response() *vipkvpb.HistoryResponse {
	if p.resp.WithAnnotations = p.req.Annotations; p.read != nil {
		page := p.read.Response()
		if p.resp.Records, p.resp.More = page.Records, page.More; page.More && len(page.Records) > 0 {
			p.resp.ResumeSeq = page.Records[len(page.Records)-1].Seq
		}
	}
	return p.resp
}
