package rpcerr

import (
	"bytes"
	"errors"
	"slices"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// ProvesNoEffect reports whether err proves that no attempt of a request has taken effect or ever will. err is the
// answer to the last attempt; earlier attempts may have gone unanswered. request is the vipkvpb message that was sent.
// The request must be a write. A new kind of write needs no case here: its failed conditions count as not permanent.
//
// An earlier attempt may still be in flight and be carried out after err was returned. So ProvesNoEffect returns true
// only if the reason for the refusal is permanent:
//   - "The key is not at version 7" is permanent, because a key never returns to an old version.
//   - "The key exists already" is not permanent, because the key may be deleted.
func ProvesNoEffect(err error, request any) bool {
	switch r := request.(type) {
	case *vipkvpb.PutRequest:
		return isPermanentRefusal(err, func(uint32) bool { return r.IfVersion != 0 })
	case *vipkvpb.DeleteRequest:
		return isPermanentRefusal(err, func(uint32) bool { return r.IfVersion != 0 })
	case *vipkvpb.CommitRequest:
		var conflict *StreamConflictError
		if errors.As(err, &conflict) {
			return slices.ContainsFunc(r.Appends, func(a *vipkvpb.AppendRequest) bool {
				// Without mutations, the cause of a conflict in any stream may be a client id in the first one.
				passing := len(r.Mutations) == 0 && a.ExpectLastSeq == nil && hasUntimedID(r.Appends[0])
				return bytes.Equal(a.Stream, conflict.Stream) && !passing && ProvesNoEffect(err, a)
			})
		}
		if _, large := errors.AsType[*TooLargeError](err); large && len(r.Unchanged) > 0 {
			return false // the spans may have too many keys now, and fewer later
		}
		return isPermanentRefusal(err, func(index uint32) bool {
			// The index counts r.Conditions first, then r.Unchanged.
			i := int(index)
			if i < len(r.Conditions) {
				return r.Conditions[i].Version != 0
			}
			return i < len(r.Conditions)+len(r.Unchanged)
		})
	case *vipkvpb.AppendRequest:
		var conflict *StreamConflictError
		if errors.As(err, &conflict) {
			if r.ExpectLastSeq != nil { // permanent, unless the stream may still grow to this number
				return *r.ExpectLastSeq < conflict.LastSeq
			}
			return !hasUntimedID(r)
		}
	}
	// For other writes, a failed condition does not prove that earlier attempts had no effect. For example, an earlier
	// attempt may have replaced a record. If a later request has replaced the record again, no trace of that attempt is
	// left.
	return isPermanentRefusal(err, nil)
}

// hasUntimedID reports whether a record has a client id without a time. A stream may forget a conflicting client id at
// any moment. It then accepts the id again, unless the record has ClientIdMs.
func hasUntimedID(r *vipkvpb.AppendRequest) bool {
	return slices.ContainsFunc(r.Records, func(rec *vipkvpb.Record) bool {
		return rec.GetClientId() != "" && rec.GetClientIdMs() == 0
	})
}

// isPermanentRefusal implements the part of ProvesNoEffect that all writes share. If a condition has failed, permanent
// is called with the condition's index, and reports whether the condition can never hold again. If permanent is nil, no
// failed condition counts as permanent.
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
