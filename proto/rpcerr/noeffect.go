package rpcerr

import (
	"bytes"
	"errors"
	"slices"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// ProvesNoEffect reports whether err proves that no attempt of a request has taken effect or ever will. err is the
// answer to the last attempt; earlier attempts may have gone unanswered. request is the vipkvpb message that was sent.
// The request must be a write.
//
// An earlier attempt may still be in flight and be carried out after err was returned. So ProvesNoEffect returns true
// only if the reason for the refusal is permanent:
//   - "The key is not at version 7" is permanent, because a key never returns to an old version.
//   - "The key exists already" is not permanent, because the key may be deleted.
//
// A kind of write without a case below is handled conservatively: a failed condition never counts as permanent.
func ProvesNoEffect(err error, request any) bool {
	switch r := request.(type) {
	case *vipkvpb.PutRequest:
		return isPermanentRefusal(err, func(uint32) bool { return r.IfVersion != 0 })
	case *vipkvpb.DeleteRequest:
		return isPermanentRefusal(err, func(uint32) bool { return r.IfVersion != 0 })
	case *vipkvpb.ReplaceRequest, *vipkvpb.AmendRequest: // a retry is recognised even after a later replacement
		return isPermanentRefusal(err, func(uint32) bool { return true })
	case *vipkvpb.DeleteRangeRequest, *vipkvpb.SetBarrierRequest:
		return false // a timestamp that is refused because it lies in the future becomes valid later
	case *vipkvpb.SetMembersRequest:
		if _, full := errors.AsType[*TooLargeError](err); full {
			return false // a conversation or an inbox that is full now may have room later
		}
	case *vipkvpb.SetMembersIfRequest:
		if failed, ok := errors.AsType[*ConditionFailedError](err); ok { // a user who is a member may be removed later
			return int(failed.Index) < len(r.Conditions) && r.Conditions[failed.Index].GetVersion() != 0
		}
		return ProvesNoEffect(err, r.Change)
	case *vipkvpb.AnnotateRequest: // a record that is full now may have room later
		_, full := errors.AsType[*TooLargeError](err)
		return !full && isPermanentRefusal(err, func(uint32) bool { return r.GetIfVersion() != 0 })
	case *vipkvpb.SetStateRequest: // a full conversation may have room later, and a range may come to lie within the stream
		_, full := errors.AsType[*TooLargeError](err)
		_, early := errors.AsType[*StreamConflictError](err)
		return !full && !early && isPermanentRefusal(err, func(uint32) bool { return r.GetIfVersion() != 0 })
	case *vipkvpb.CommitRequest:
		var conflict *StreamConflictError
		if errors.As(err, &conflict) {
			return slices.ContainsFunc(r.Appends, func(a *vipkvpb.AppendRequest) bool {
				// A Commit without mutations counts as a duplicate if its first stream already has the client ids. Any
				// other stream that lacks its records then reports a conflict. Such a conflict is temporary if the
				// first stream can forget those ids.
				temporary := len(r.Mutations) == 0 && a.ExpectLastSeq == nil && mayForgetIDs(r.Appends[0])
				return bytes.Equal(a.Stream, conflict.Stream) && !temporary && ProvesNoEffect(err, a)
			})
		}
		if _, large := errors.AsType[*TooLargeError](err); large && len(r.Unchanged)+len(r.MemberChanges) > 0 {
			return false // a span of r.Unchanged, a conversation or an inbox that is too large now may be smaller later
		}
		return isPermanentRefusal(err, func(index uint32) bool {
			// The index counts r.Conditions first, then r.Unchanged. A condition with version 0 means that the key must
			// not exist, which may become true again. A span that has changed stays changed.
			i := int(index)
			if i < len(r.Conditions) {
				return r.Conditions[i].Version != 0
			}
			i -= len(r.Conditions) + len(r.Unchanged) // those on members come last, and are like those on keys
			return i < 0 || i < len(r.MemberConditions) && r.MemberConditions[i].GetVersion() != 0
		})
	case *vipkvpb.SendRequest:
		if o := r.Options; o != nil && o.ExpectLastSeq != nil {
			return ProvesNoEffect(err, &vipkvpb.AppendRequest{ExpectLastSeq: o.ExpectLastSeq, ExpectEpoch: o.ExpectEpoch})
		}
	case *vipkvpb.AppendRequest:
		var conflict *StreamConflictError
		if errors.As(err, &conflict) {
			if r.ExpectLastSeq != nil {
				// Permanent if the stream has already grown past this number. The numbers of a deleted stream
				// continue, but until its next append, it passes for one whose last number is 0.
				return *r.ExpectLastSeq < conflict.LastSeq && (*r.ExpectLastSeq > 0 || len(r.ExpectEpoch) > 0)
			}
			return !mayForgetIDs(r)
		}
	}
	// For other writes, a failed condition does not prove that earlier attempts had no effect. For example, an earlier
	// attempt may have succeeded, and another request may have overwritten its result since. The condition then fails,
	// and no trace of the attempt is left.
	return isPermanentRefusal(err, nil)
}

// mayForgetIDs reports whether a conflict over the client ids of r may end. The stream may forget an id without a time
// (ClientIdMs) at any moment, and then accepts it again. An id with a time is refused even after it is forgotten, but a
// deletion of the stream ends that too, unless r expects the stream's epoch.
func mayForgetIDs(r *vipkvpb.AppendRequest) bool {
	return slices.ContainsFunc(r.Records, func(rec *vipkvpb.Record) bool {
		return rec.GetClientId() != "" && (rec.GetClientIdMs() == 0 || len(r.ExpectEpoch) == 0)
	})
}

// isPermanentRefusal reports whether every other attempt of the write would be refused for the same reason as err. If a
// condition has failed, permanent is called with the condition's index, and reports whether the condition can never
// hold again. If permanent is nil, no failed condition counts as permanent.
func isPermanentRefusal(err error, permanent func(index uint32) bool) bool {
	var e Error
	if !errors.As(err, &e) {
		return false
	}
	switch e := e.(type) {
	case *ConditionFailedError:
		return permanent != nil && permanent(e.Index)
	case *TooLargeError, *InvalidArgumentError, *RequestReusedError:
		return true
	}
	return false
}
