package mvcc

import (
	"cmp"
	"errors"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/rpcerr"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// This file replaces and redacts the records of conversations. If the record lies in the tail range, one command changes
// it and the head. Otherwise the edit first takes a lease (members_lease.go).
//
// Only the record's range can recognise the retry of a replacement (I11). So before the tail range refuses one, that range
// is asked.

func replaceOfAmend(r *vipkvpb.AmendRequest) *vipkvpb.ReplaceRequest {
	return &vipkvpb.ReplaceRequest{Stream: r.Stream, Seq: r.Seq, Body: r.Body, IfVersion: r.IfVersion, RequestId: r.RequestId}
}

func validAmend(r *vipkvpb.AmendRequest) error {
	switch {
	case len(r.GetUser()) > MaxUserBytes:
		return rpcerr.TooLarge("user", len(r.User), MaxUserBytes)
	case r.GetRedact() && (len(r.Body) > 0 || r.IfVersion != 0):
		return rpcerr.Invalid("redact", "cannot be combined with body or if_version")
	case r == nil || r.Redact:
		return cmp.Or(validRecord(r.GetStream(), r.GetSeq()), validRequestID(r.GetRequestId()))
	}
	return validReplace(replaceOfAmend(r))
}

func (c *Command) edit(r *internalpb.EditRequest) error {
	if r.Annotate != nil {
		return c.annotate(r)
	}
	m := r.Amend
	if err := validAmend(m); err != nil {
		return err
	}
	c.initWrite(m, &m.RequestId, c.headKey(m.Stream))
	c.AddsData, c.OwnEntry, c.Price = !m.Redact, m.Redact, len(m.Stream)+len(m.Body)+2*versionOverhead
	if !goesToRecord(r) {
		c.Window = keys.StreamPrefix(c.Tenant, m.Stream)
	} else {
		c.Route = editRoute(c.Tenant, r)
	}
	c.run = func(e *eval) (gproto.Message, error) { return e.edit(r) }
	return nil
}

func goesToRecord(r *internalpb.EditRequest) bool { return r.Until != 0 || r.FindAnswer }

func editRoute(tenant proto.TenantID, r *internalpb.EditRequest) Route {
	stream, seq := r.Amend.GetStream(), r.Amend.GetSeq()
	if r.Annotate != nil {
		stream, seq = r.Annotate.Stream, r.Annotate.Seq
	}
	if goesToRecord(r) {
		return Route{Key: keys.StreamRecord(tenant, stream, seq)}
	}
	return Route{Key: keys.StreamTail(tenant, stream)}
}

func (e *eval) edit(step *internalpb.EditRequest) (*internalpb.EditResponse, error) {
	r, until := step.Amend, proto.Timestamp(step.Until)
	key := keys.StreamRecord(e.Tenant, r.Stream, r.Seq)
	elsewhere := e.checkInRange(key)
	if elsewhere != nil && goesToRecord(step) {
		return nil, elsewhere
	}
	if elsewhere == nil && !r.Redact { // a retry gets its answer, whatever has happened since
		earlier, err := e.replace(replaceOfAmend(r), true)
		if _, none := errors.AsType[*rpcerr.BelowFloorError](err); !none {
			return amended(earlier.GetVersion(), true), err
		}
	}
	if step.FindAnswer {
		return &internalpb.EditResponse{Unanswered: true}, nil
	}
	if until == 0 {
		resp, err := e.admitEdit(r, elsewhere != nil, step.LeaseMs)
		if elsewhere != nil && !r.Redact && !step.Unanswered && (resp.GetMissing() || refusesEdit(err)) {
			return &internalpb.EditResponse{FindAnswer: true}, nil
		}
		if err != nil || resp != nil {
			return resp, err
		}
	}
	redacted, err := e.checkSender(key, r.User)
	switch {
	case err != nil:
		return nil, err
	case until != 0 && e.Now > until && !redacted:
		return &internalpb.EditResponse{Expired: true}, nil
	case r.Redact:
		resp, err := e.redact(&vipkvpb.RedactRequest{Stream: r.Stream, Seq: r.Seq})
		return amended(resp.GetVersion(), false), err
	}
	resp, err := e.replace(replaceOfAmend(r), false)
	return amended(resp.GetVersion(), false), err
}

func amended(version uint64, duplicate bool) *internalpb.EditResponse {
	return &internalpb.EditResponse{Amended: &vipkvpb.AmendResponse{Version: version, Duplicate: duplicate}}
}

// admitEdit checks an edit against the tail block. It returns nil, nil if this command may go on to change the record. If
// the record lies elsewhere, it writes a lease.
func (e *eval) admitEdit(r *vipkvpb.AmendRequest, elsewhere bool, leaseMillis int64) (*internalpb.EditResponse, error) {
	a, err := e.newAppender(r.Stream)
	if err != nil {
		return nil, err
	}
	first := a.h.floor
	if r.User != "" {
		m, err := a.requireMember(a.keys, r.User)
		if err != nil {
			return nil, err
		}
		if m.ReadOnly && !r.Redact {
			return nil, rpcerr.ReadOnly()
		}
		first = hiddenUpTo(&a.h, m) + 1
	}
	switch {
	case r.Seq > a.h.last:
		return &internalpb.EditResponse{Missing: true}, nil
	case r.Seq < first:
		return nil, errBelowFloor(first)
	case !elsewhere:
		return nil, nil
	}
	if r.Redact {
		a.h.noteRedaction(r.Seq)
	}
	until, err := a.takeLease(r.User, leaseMillis)
	return &internalpb.EditResponse{Until: uint64(until)}, err
}

// refusesEdit reports whether err is one of the refusals of admitEdit.
func refusesEdit(err error) bool {
	_, stranger := errors.AsType[*rpcerr.NotMemberError](err)
	_, readOnly := errors.AsType[*rpcerr.ReadOnlyError](err)
	_, hidden := errors.AsType[*rpcerr.BelowFloorError](err)
	return stranger || readOnly || hidden
}

// checkSender fails if the record at key was not sent by user, unless that is empty. It reports whether the record is
// redacted. A record that is not stored passes, because changing it fails.
func (e *eval) checkSender(key []byte, user string) (redacted bool, err error) {
	f, err := e.lookup(key, 0)
	if err != nil || f.ts == 0 || f.kind == kindTombstone {
		return false, err
	}
	rec, err := recordOf(&f)
	if sender, _ := rec.id.parts(); err == nil && user != "" && string(sender) != user {
		err = rpcerr.NotSender()
	}
	return rec.state == recordRedacted, err
}

// noteEdit records in the head h that a record has changed, if the stream has members.
func (e *eval) noteEdit(s streamKeys, h headRow) error {
	if h.members == 0 {
		return nil
	}
	h.edited = e.Now
	return (&appender{eval: e, keys: s, h: h, window: e.Window}).replaceHead()
}

// EditPlan drives the replacement or redaction of a record in a stream with members, or an annotation.
type EditPlan struct {
	tenant      proto.TenantID
	req         *vipkvpb.AmendRequest
	annotate    *vipkvpb.AnnotateRequest // in place of req
	last        *internalpb.EditResponse
	leaseMillis int64
}

// NewEditPlan validates the request and returns a plan for it. Without a user, it edits any record.
func NewEditPlan(tenant proto.TenantID, req *vipkvpb.AmendRequest) (*EditPlan, error) {
	return &EditPlan{tenant: tenant, req: req, leaseMillis: leaseMillisMin}, validAmend(req)
}

// Next returns the command to send; ok is false when the edit is done.
func (p *EditPlan) Next() (step Step, ok bool) {
	r := &internalpb.EditRequest{Amend: p.req, Annotate: p.annotate, Until: p.last.GetUntil(), LeaseMs: p.leaseMillis,
		FindAnswer: p.last.GetFindAnswer(), Unanswered: p.last.GetUnanswered()}
	step = Step{editRoute(p.tenant, r), Request{Tenant: p.tenant, Message: r}}
	return step, p.last.GetAmended() == nil && !p.last.GetMissing()
}

// Answer takes the response to the command that Next returned.
func (p *EditPlan) Answer(resp *Response) (err error) {
	if p.last = AnswerOf[*internalpb.EditResponse](resp); p.last == nil {
		return errAnswer
	}
	if p.last.Expired {
		p.leaseMillis, err = nextLease(p.leaseMillis)
	}
	return err
}

// Response returns the response when Next has returned false. It is nil if the stream has no such record yet.
func (p *EditPlan) Response() *vipkvpb.AmendResponse { return p.last.GetAmended() }
