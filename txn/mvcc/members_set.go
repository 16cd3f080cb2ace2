package mvcc

import (
	"cmp"
	"encoding/binary"
	"slices"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/branch"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/rpcerr"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// This file has SetMembers. It is a transaction (package coordinator) whose mutations are keys of the index. Its changes
// to the members travel in the intent on the stream's head, like the records of an append.

// ValidSetMembers checks everything in a request that can be checked without stored state.
func ValidSetMembers(r *vipkvpb.SetMembersRequest) error {
	n := len(r.Set) + len(r.Remove)
	switch {
	case n == 0:
		return rpcerr.Invalid("set", "must not be empty in a SetMembers that removes nobody")
	case n > maxMemberChanges:
		return rpcerr.TooLarge("number of users", n, maxMemberChanges)
	case !branch.ParseCondition(r.ExpectEpoch).Valid():
		return rpcerr.Invalid("expect_epoch", "must be 16 bytes")
	}
	users := slices.Clone(r.Remove)
	for _, user := range r.Remove {
		if err := ValidUser("remove", user); err != nil {
			return err
		}
	}
	for _, m := range r.Set {
		if err := validMember("set", m); err != nil {
			return err
		}
		users = append(users, m.User)
	}
	if slices.Sort(users); len(slices.Compact(users)) != n {
		return rpcerr.Invalid("set", "a user appears twice in set and remove")
	}
	if r.Record != nil {
		return validAppend(appendOfMembers(r))
	}
	return cmp.Or(validStream(r.Stream), validRequestID(r.RequestId))
}

// ValidSetMembersIf is ValidSetMembers for a request with conditions.
func ValidSetMembersIf(r *vipkvpb.SetMembersIfRequest) error {
	switch n := len(r.Conditions); {
	case r.Change == nil:
		return rpcerr.Invalid("change", "must be set")
	case r.Change.RequestId != nil:
		return rpcerr.Invalid("change.request_id", "must not be set; use the request_id of SetMembersIf")
	case n == 0:
		return rpcerr.Invalid("conditions", "must not be empty; SetMembers makes a change without conditions")
	case n > maxMemberChanges:
		return rpcerr.TooLarge("number of conditions", n, maxMemberChanges)
	}
	for _, c := range r.Conditions {
		if err := ValidUser("conditions.user", c.GetUser()); err != nil {
			return err
		}
	}
	return cmp.Or(ValidSetMembers(r.Change), validRequestID(r.RequestId))
}

// appendOfMembers returns the append of a SetMembers, which may have no record.
func appendOfMembers(r *vipkvpb.SetMembersRequest) *vipkvpb.AppendRequest {
	add := &vipkvpb.AppendRequest{Stream: r.Stream, ExpectLastSeq: r.ExpectLastSeq, ExpectEpoch: r.ExpectEpoch,
		RequestId: r.RequestId}
	if r.Record != nil {
		add.Records = []*vipkvpb.Record{r.Record}
	}
	return add
}

// CommitOfMembers returns the transaction of a valid SetMembers. The keys of its mutations lie in the index (keys.Index).
// Its only append stands for the intent on the head, and may have no record.
func CommitOfMembers(r *vipkvpb.SetMembersRequest) *vipkvpb.CommitRequest {
	c := &vipkvpb.CommitRequest{RequestId: r.RequestId, Appends: []*vipkvpb.AppendRequest{appendOfMembers(r)}}
	move := func(user string, from, to keys.List) {
		c.Mutations = append(c.Mutations,
			&vipkvpb.Mutation{Key: to.Entry(user, r.Stream)}, &vipkvpb.Mutation{Key: from.Entry(user, r.Stream), Delete: true})
	}
	for _, m := range r.Set {
		move(m.User, keys.Left, keys.Joined)
	}
	for _, user := range r.Remove {
		move(user, keys.Joined, keys.Left)
	}
	return c
}

// DigestOfMembers is Digest for a SetMembers.
func DigestOfMembers(r *vipkvpb.SetMembersRequest, conditions []*vipkvpb.MemberCondition) []byte {
	d := newDigester('M')
	d.bytes(Digest(CommitOfMembers(r)))
	for _, m := range r.Set {
		d.bytes(m.Data)
		if d.number(m.FirstSeq); m.ReadOnly {
			d.number(memberReadOnly)
		} else {
			d.number(0)
		}
	}
	for _, c := range conditions {
		d.bytes([]byte(c.User))
		d.number(c.Version)
	}
	return d.sum()
}

// addMembers adds the head of a SetMembers to a prewrite.
func (c *Command) addMembers(r *vipkvpb.SetMembersRequest, conditions []*vipkvpb.MemberCondition) {
	add := []*vipkvpb.AppendRequest{appendOfMembers(r)}
	addsData := c.AddsData || len(r.Set) > 0 || r.Record != nil
	c.addAppends(add)
	c.AddsData, c.Price = addsData, c.Price+priceAppends(add)+(len(r.Remove)+len(conditions))*(MaxUserBytes+headerBytes)
	for _, m := range r.Set {
		c.Price += memberCost(r.Stream, m)
	}
}

// pendingMembers are the changes of a SetMembers that have been checked and sealed, but not made yet.
type pendingMembers struct {
	count, bytes uint32   // membership.members and memberBytes after the changes
	rows         [][]byte // pairs of a user and the stored version of the member, which may be a tombstone
}

func (p *pendingMembers) append(b []byte) []byte {
	return appendList(binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint32(b, p.count), p.bytes), p.rows)
}

// parsePendingMembers is the inverse of pendingMembers.append. It returns nil if b is malformed. The result aliases b.
func parsePendingMembers(b []byte) *pendingMembers {
	if len(b) < 8 {
		return nil
	}
	rows, rest, ok := parseList(b[8:])
	if !ok || len(rest) > 0 || len(rows)%2 != 0 {
		return nil
	}
	return &pendingMembers{binary.BigEndian.Uint32(b), binary.BigEndian.Uint32(b[4:]), rows}
}

// versions returns the stored versions. p may be nil.
func (p *pendingMembers) versions() (all [][]byte) {
	for i := 1; p != nil && i < len(p.rows); i += 2 {
		all = append(all, p.rows[i])
	}
	return all
}

// lockMembers is lockStream for a SetMembers.
func (e *eval) lockMembers(r *internalpb.PrewriteRequest, resp *internalpb.PrewriteResponse) error {
	reserve := func() (pendingAppend, error) { return e.reserveMembers(r.Members, r.MemberConditions) }
	err := e.lockStream(r, r.Members.Stream, reserve, resp)
	if err == nil {
		resp.EditsUntil, err = e.leasedUntil(r.Members)
	}
	if resp.Expiring = resp.EditsUntil != 0 && r.OneRound; resp.Expiring { // it could not choose its commit timestamp
		return errEnded
	}
	return err
}

// checkMembers fails at the first condition that does not hold.
func (a *appender) checkMembers(conditions []*vipkvpb.MemberCondition) error {
	for i, c := range conditions {
		m, err := a.findMember(a.keys, c.User)
		if err != nil {
			return err
		}
		if m.GetVersion() != c.Version {
			return &rpcerr.ConditionFailedError{ConditionFailed: &vipkvpb.ConditionFailed{Index: uint32(i), ActualVersion: m.GetVersion()}}
		}
	}
	return nil
}

// reserveMembers is reserve for a SetMembers.
func (e *eval) reserveMembers(r *vipkvpb.SetMembersRequest, conditions []*vipkvpb.MemberCondition) (p pendingAppend, err error) {
	a, err := e.newAppender(r.Stream)
	if err == nil {
		err = a.checkMembers(conditions)
	}
	switch add := appendOfMembers(r); {
	case err != nil:
	case r.Record != nil:
		p, err = e.reserve(add)
	case !a.h.exists():
		err = a.conflict("the stream does not exist, and only a record can make it")
	case a.h.version >= e.Now:
		err = errTimestampOrder(e.Now, a.h.version)
	default:
		p, err = pendingAppend{first: a.h.last + 1, epoch: a.h.epoch}, a.checkExpected(add)
	}
	if err == nil {
		p.members, err = a.prepareMembers(r)
	}
	return p, err
}

// prepareMembers checks and seals the changes to the members. It writes nothing.
func (a *appender) prepareMembers(r *vipkvpb.SetMembersRequest) (*pendingMembers, error) {
	p, count, cost := &pendingMembers{}, int(a.h.members), int(a.h.memberBytes)
	takeOut := func(user string) (*vipkvpb.Member, error) {
		old, err := a.findMember(a.keys, user)
		if old != nil {
			count, cost = count-1, cost-memberCost(r.Stream, old)
		}
		return old, err
	}
	tombstone := header{kind: kindTombstone, start: a.txnStart}
	for _, user := range r.Remove {
		if old, err := takeOut(user); err != nil {
			return nil, err
		} else if old != nil {
			p.rows = append(p.rows, []byte(user), tombstone.append(nil))
		}
	}
	for _, m := range r.Set {
		if m.FirstSeq > a.h.last+1 {
			return nil, a.conflict("first_seq is above the stream's next sequence number")
		}
		old, err := takeOut(m.User)
		if err != nil {
			return nil, err
		}
		stored, err := a.sealMember(a.keys, m, cmp.Or(m.FirstSeq, old.GetFirstSeq(), a.h.last+1), a.txnStart)
		if err != nil {
			return nil, err
		}
		p.rows, count, cost = append(p.rows, []byte(m.User), stored), count+1, cost+memberCost(r.Stream, m)
	}
	p.count, p.bytes = uint32(count), uint32(cost)
	return p, checkMemberLimits(count, cost)
}

// publishMembers writes the members with a commit timestamp, and updates a.h. The caller writes the head.
func (a *appender) publishMembers(p *pendingMembers, commit proto.Timestamp) error {
	for pair := range slices.Chunk(p.rows, 2) {
		user, stored := string(pair[0]), pair[1]
		h, _, err := parseVersion(stored)
		if err != nil {
			return err
		}
		if h.kind == kindTombstone && a.Users { // a copy from before the removal needs the cursor
			a.set(keys.Version(a.keys.ofUser(user, keys.OfCursor), commit), stored)
		} else if h.kind == kindTombstone {
			c, err := a.readCursor(a.keys, user)
			if err != nil {
				return err
			}
			a.dropCursor(c)
		}
		if h.kind == kindTombstone {
			if err := a.endState(user, stored, commit); err != nil {
				return err
			}
		}
		a.set(keys.Version(a.keys.ofUser(user, keys.OfMember), commit), stored)
	}
	hadMembers := a.h.members > 0
	a.h.members, a.h.memberBytes, a.h.membersVersion = p.count, p.bytes, commit
	if hadMembers {
		return nil
	}
	newest, err := a.storedNewest(a.keys, &a.h)
	a.noteFirstMembers(&a.h, newest) // (I17)
	return err
}
