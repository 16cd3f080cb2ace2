// Package epochs translates between the epochs that ranges store and those that clients see (package branch). It has the only
// list of the messages that carry one.
package epochs

import (
	"errors"
	"slices"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/proto/branch"
	"github.com/vipkv/vipkv/proto/label"
	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// Request rewrites the conditions of a client's request for the stored epochs. doubts is Branch.Doubts.
func Request(b branch.Branch, request any, doubts func(*vipkvpb.RequestId) bool) {
	switch r := request.(type) {
	case *vipkvpb.AppendRequest:
		appends(b, doubts(r.GetRequestId()), r)
	case *vipkvpb.AppendRememberedRequest:
		Request(b, r.Append, doubts)
	case *vipkvpb.ImportRequest:
		Request(b, r.Append, doubts)
	case *vipkvpb.BatchAppendRequest:
		appends(b, doubts(r.RequestId), r.Appends...)
	case *vipkvpb.CommitRequest:
		appends(b, doubts(r.RequestId), r.Appends...)
		for _, s := range r.Sends {
			send(b, doubts, r.RequestId, s.GetOptions())
		}
		for _, change := range r.MemberChanges {
			setMembers(b, doubts(r.RequestId), change)
		}
	case *vipkvpb.SetMembersRequest:
		setMembers(b, doubts(r.RequestId), r)
	case *vipkvpb.SetMembersIfRequest:
		setMembers(b, doubts(r.RequestId), r.Change)
	case *vipkvpb.SendRequest:
		send(b, doubts, r.RequestId, r.Options)

	// No digest covers the epochs of the others. Branch.Epoch is its own inverse.
	case *vipkvpb.DeleteStreamRequest:
		r.ExpectEpoch = b.Epoch(r.ExpectEpoch)
	case *vipkvpb.MarkReadRequest:
		r.Epoch = b.Epoch(r.Epoch)
	case *vipkvpb.ReadRequest:
		r.ExpectEpoch = b.Epoch(r.ExpectEpoch)
	case *vipkvpb.HistoryRequest:
		r.ExpectEpoch = b.Epoch(r.ExpectEpoch)
	case *vipkvpb.ReplaceRequest:
		r.ExpectEpoch = b.Epoch(r.ExpectEpoch)
	case *vipkvpb.RedactRequest:
		r.ExpectEpoch = b.Epoch(r.ExpectEpoch)
	case *vipkvpb.TruncateRequest:
		r.ExpectEpoch = b.Epoch(r.ExpectEpoch)
	case *vipkvpb.AmendRequest:
		r.ExpectEpoch = b.Epoch(r.ExpectEpoch)
	case *vipkvpb.SetStateRequest:
		r.ExpectEpoch = b.Epoch(r.ExpectEpoch)
	case *vipkvpb.MarkThreadReadRequest:
		r.ExpectEpoch = b.Epoch(r.ExpectEpoch)
	case *vipkvpb.AnnotateRequest:
		r.ExpectEpoch = b.Epoch(r.ExpectEpoch)
	}
}

func appends(b branch.Branch, doubted bool, list ...*vipkvpb.AppendRequest) {
	for _, r := range list {
		if r != nil {
			r.ExpectEpoch = condition(b, r.ExpectEpoch, r.GetExpectLastSeq() > 0 && doubted)
		}
	}
}

// send rewrites the options of a send, which may be nil.
func send(b branch.Branch, doubts func(*vipkvpb.RequestId) bool, id *vipkvpb.RequestId, o *vipkvpb.SendOptions) {
	if o != nil {
		numbered := o.GetExpectLastSeq() > 0 || label.RootOf(o.Labels) != 0
		o.ExpectEpoch = condition(b, o.ExpectEpoch, numbered && doubts(id))
	}
}

func setMembers(b branch.Branch, doubted bool, r *vipkvpb.SetMembersRequest) {
	if r != nil {
		numbered := r.GetExpectLastSeq() > 0 || slices.ContainsFunc(r.Set, func(m *vipkvpb.Member) bool { return m.GetFirstSeq() > 1 })
		r.ExpectEpoch = condition(b, r.ExpectEpoch, numbered && doubted)
	}
}

// condition returns a branch.Condition. outdated is true if the request may have a number from an earlier branch.
func condition(b branch.Branch, epoch []byte, outdated bool) []byte {
	c := branch.Condition{Epoch: epoch, ID: b.ID}
	if outdated && len(epoch) == 0 {
		c.Before = max(b.At, 1)
	}
	return c.Encode()
}

// Answer returns an answer with the epochs that clients see. It may modify a page and its list, but copies the messages that
// have the epochs, because caches and concurrent retries share those.
func Answer(b branch.Branch, answer any) any {
	switch r := answer.(type) {
	case *vipkvpb.HeadResponse:
		return head(b, r)
	case *vipkvpb.AppendResponse:
		r = gproto.CloneOf(r)
		r.Epoch = b.Epoch(r.Epoch)
		return r
	case *vipkvpb.SendResponse:
		r = gproto.CloneOf(r)
		r.Epoch = b.Epoch(r.Epoch)
		return r
	case *vipkvpb.CommitResponse:
		r = gproto.CloneOf(r)
		for _, a := range r.Appended {
			a.Epoch = b.Epoch(a.Epoch)
		}
		for _, s := range r.Sent {
			s.Epoch = b.Epoch(s.Epoch)
		}
		return r
	case *vipkvpb.BatchAppendResponse:
		r = gproto.CloneOf(r)
		for _, o := range r.Outcomes {
			if o.Appended != nil {
				o.Appended.Epoch = b.Epoch(o.Appended.Epoch)
			}
			if c := o.Error.GetStreamConflict(); c != nil {
				c.Epoch = b.Epoch(c.Epoch)
			}
		}
		return r
	case *vipkvpb.ReadResponse:
		r.Head = head(b, r.Head)
	case *vipkvpb.HistoryResponse:
		r.Head = head(b, r.Head)
	case *vipkvpb.SeekResponse:
		r.Head = head(b, r.Head)
	case *vipkvpb.MembersResponse:
		r.Head = head(b, r.Head)
	case *vipkvpb.BatchHeadResponse:
		for i, h := range r.Heads {
			r.Heads[i] = head(b, h)
		}
	case *vipkvpb.BatchLastResponse:
		for i, s := range r.Streams {
			r.Streams[i] = &vipkvpb.LastRecord{Head: head(b, s.Head), Record: s.Record}
		}
	case *vipkvpb.ListResponse:
		for i, s := range r.Streams {
			r.Streams[i] = &vipkvpb.NamedHead{Stream: s.Stream, Head: head(b, s.Head)}
		}
	case *vipkvpb.InboxResponse:
		for i, c := range r.Conversations {
			r.Conversations[i] = &vipkvpb.Conversation{Stream: c.Stream, Left: c.Left, Head: head(b, c.Head), Member: c.Member,
				Unread: c.Unread, LastRecord: c.LastRecord, Annotation: c.Annotation, Badge: c.Badge, MaybeRedacted: c.MaybeRedacted}
		}
	}
	return answer
}

func head(b branch.Branch, h *vipkvpb.HeadResponse) *vipkvpb.HeadResponse {
	if h != nil {
		h = gproto.CloneOf(h)
		h.Epoch = b.Epoch(h.Epoch)
	}
	return h
}

// Error is Answer for an error. Only the first typed error of a chain reaches the client.
func Error(b branch.Branch, err error) error {
	typed, _ := errors.AsType[rpcerr.Error](err)
	conflict, ok := typed.(*rpcerr.StreamConflictError)
	if !ok {
		return err
	}
	c := gproto.CloneOf(conflict.StreamConflict)
	c.Epoch = b.Epoch(c.Epoch)
	return &rpcerr.StreamConflictError{StreamConflict: c}
}
