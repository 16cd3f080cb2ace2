package mvcc

import (
	"bytes"
	"cmp"
	"errors"
	"slices"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// A sync reads only the tail block, so the head must tell of each change to a record (I13). If the record lies in another
// range, an edit or an erasure first takes a lease in the head: a timestamp up to which the record's range accepts the
// change. Each sync with a token from before the lease's end reports the stream. So no failure between the two commands can
// hide a change.
//
// A member's lease also leaves a row, and a SetMembers that restricts the member commits only after the lease has ended (I12).
// Its intent holds back the stream and the watches of its range meanwhile, so no other change of a member waits.

const (
	rowLease = 'L' // the end of a member's last lease; a hash of the user follows (gate version.Users)

	// A removal may have to wait for a lease, so the first one is short. If it expires unused, the next is leaseGrowth
	// times as long.
	leaseMillisMin = 500
	leaseMillisMax = 5000
	leaseGrowth    = 4
)

// nextLease returns the length of the lease to ask for after one of the given length has expired; 0: none has. It fails if
// that was the longest.
func nextLease(expiredMillis int64) (millis int64, err error) {
	if expiredMillis >= leaseMillisMax {
		return 0, rpcerr.Throttled("the range of the record answers too slowly", 0)
	}
	return min(max(expiredMillis*leaseGrowth, leaseMillisMin), leaseMillisMax), nil
}

// takeLease writes a lease of at least the given length, and returns its end. user is empty unless it is for a member.
func (a *appender) takeLease(user string, millis int64) (until proto.Timestamp, err error) {
	millis = min(cmp.Or(millis, leaseMillisMax), leaseMillisMax)
	until = max(a.h.editsUntil, proto.MakeTimestamp(a.Now.Physical()+millis, 0))
	if a.h.membersVersion == 0 { // no device has the stream
		return until, nil
	}
	if user != "" && a.Users {
		h := header{kind: kindRow, start: a.Now, expiry: until.Physical() + 1}
		a.set(keys.Version(a.hashedRow(rowLease, []byte(user)), a.Now), append(h.append(nil), encodeSeq(uint64(until))...))
	}
	a.h.edited, a.h.editsUntil = a.Now, until
	return until, a.replaceHead()
}

// leasedUntil returns the end of the last lease of the users that a SetMembers restricts, or 0 if all had ended when its
// transaction started. The intent on the head keeps them from getting another.
func (e *eval) leasedUntil(r *vipkvpb.SetMembersRequest) (until uint64, err error) {
	a, err := e.newAppender(r.Stream)
	if err != nil || a.h.editsUntil < e.txnStart {
		return 0, err
	}
	users, err := a.restrictedUsers(r)
	if err != nil {
		return 0, err
	}
	for _, user := range users {
		switch end, ts, _, err := a.row(a.hashedRow(rowLease, []byte(user))); {
		case err != nil:
			return 0, err
		case ts == 0:
		case len(end) != seqBytes:
			return 0, errMalformed("lease of a member", end)
		case decodeSeq(end) >= uint64(e.txnStart):
			until = max(until, decodeSeq(end))
		}
	}
	return until, nil
}

// checkNoLateCommit returns a *LockedError if the range has a SetMembers that may be waiting for a lease. Such a transaction
// then commits at a fresh timestamp, which no fence refuses. It takes two rounds, and its primary key is the stream's head.
func (e *eval) checkNoLateCommit() (err error) {
	s := e.clip(keys.Replicated(e.Tenant, keys.SpaceStreams, nil), keys.Replicated(e.Tenant, keys.SpaceStreams+1, nil))
	if bytes.Compare(s.lo, s.hi) >= 0 {
		return nil
	}
	lower, upper := keys.DataSpan(s.lo, s.hi)
	it, err := e.intentIter(lower, upper)
	if err != nil {
		return err
	}
	defer func() {
		if closeErr := it.Close(); closeErr != nil {
			err = closeErr
		}
	}()
	for ok := it.SeekGE(lower); ok; ok = it.NextPrefix() {
		k, v := it.Item()
		if keys.Split(k) < len(k) {
			continue // the key has a timestamp, so it is not an intent
		}
		key, _, keyErr := keys.ParseData(k)
		in, err := parseIntent(v)
		if err := errors.Join(keyErr, err); err != nil {
			return err
		}
		if in.primary && !in.oneRound && in.written <= e.Now {
			return in.lockedError(key)
		}
	}
	return nil
}

// restrictedUsers returns the users from whom a SetMembers may take the right to an edit (see admitEdit).
func (a *appender) restrictedUsers(r *vipkvpb.SetMembersRequest) ([]string, error) {
	users := slices.Clone(r.Remove)
	for _, m := range r.Set {
		old, err := a.findMember(a.keys, m.User)
		if err != nil {
			return nil, err
		}
		if old != nil && (m.ReadOnly && !old.ReadOnly || m.FirstSeq > old.FirstSeq) {
			users = append(users, m.User)
		}
	}
	return users, nil
}
