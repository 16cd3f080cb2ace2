package clienttest

import (
	"bytes"
	"cmp"
	"context"
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

const (
	userBytesMax       = 128
	memberDataBytesMax = 256
	memberChangesMax   = 1000
)

type conversationsServer struct {
	vipkvpb.UnimplementedConversationsServer
	*node
}

type member struct {
	set      *vipkvpb.Member // immutable, and without ReadSeq
	cursor   uint64
	cursorAt uint64 // the version of cursor
}

// readSeq returns the member's read cursor, or 0 if m is nil.
func (m *member) readSeq() uint64 {
	if m == nil {
		return 0
	}
	return m.cursor
}

func (m *member) message() *vipkvpb.Member {
	out := proto.CloneOf(m.set)
	out.ReadSeq = m.cursor
	return out
}

// unread returns the number of records of a stream that the member may see and has not read.
func (m *member) unread(st *stream) uint64 {
	return uint64(len(st.records)) - max(m.cursor, m.set.FirstSeq-1, st.floor-1)
}

func checkUser(field, user string) error {
	if user == "" {
		return rpcerr.Invalid(field, "must not be empty")
	}
	return checkSize(field, len(user), userBytesMax)
}

func checkSize(what string, size, limit int) error {
	if size > limit {
		return rpcerr.TooLarge(what, size, limit)
	}
	return nil
}

// asUser is like asTenant for a call on behalf of a user: the one that the request names, or that of the caller's token.
func (n *conversationsServer) asUser(ctx context.Context, named string, f func(s *store, t *tenant, user string) error) error {
	user := cmp.Or(named, holderOf(ctx).User())
	return n.asTenant(ctx, func(s *store, t *tenant) error {
		if err := checkUser("user", user); err != nil {
			return err
		}
		return f(s, t, user)
	})
}

// membership returns a stream and one of its members, or fails with NotMember.
func (t *tenant) membership(name []byte, user string) (*stream, *member, error) {
	st := t.streams[string(name)]
	if st == nil || st.members[user] == nil {
		return nil, nil, rpcerr.NotMember()
	}
	return st, st.members[user], nil
}

func (n *conversationsServer) SetMembers(ctx context.Context, r *vipkvpb.SetMembersRequest) (res *vipkvpb.SetMembersResponse, err error) {
	err = n.asTenant(ctx, func(s *store, t *tenant) (err error) {
		var dup bool
		res, dup, err = once(s, t, r, func() (*vipkvpb.SetMembersResponse, error) {
			if err := cmp.Or(checkMemberChanges(r), t.checkSetMembers(r)); err != nil {
				return nil, err
			}
			return t.setMembers(r, s.nextTimestamp()), nil
		})
		if dup {
			res.Duplicate = true
		}
		return err
	})
	return res, err
}

func checkMemberChanges(r *vipkvpb.SetMembersRequest) error {
	users := slices.Clone(r.Remove)
	for _, m := range r.Set {
		if err := checkSize("data of a member", len(m.Data), memberDataBytesMax); err != nil {
			return err
		}
		users = append(users, m.User)
	}
	if len(users) == 0 || len(r.Stream) == 0 {
		return rpcerr.Invalid("set", "no users or no stream name given")
	}
	slices.Sort(users)
	for i, user := range users {
		if i > 0 && users[i-1] == user {
			return rpcerr.Invalid("set", "names a user twice")
		}
		if err := checkUser("user", user); err != nil {
			return err
		}
	}
	return checkSize("number of members to change", len(users), memberChangesMax)
}

// checkSetMembers checks the conditions of a SetMembers against its stream.
func (t *tenant) checkSetMembers(r *vipkvpb.SetMembersRequest) error {
	st, reason := t.streams[string(r.Stream)], ""
	switch h := st.head(); {
	case st == nil && r.Record == nil:
		reason = "the stream does not exist, and a new one needs a record"
	case st.find("", r.Record.GetClientId()) != nil:
		reason = "another request has appended the record already"
	case r.ExpectLastSeq != nil && *r.ExpectLastSeq != h.LastSeq:
		reason = "the last sequence number is not the expected one"
	case len(r.ExpectEpoch) > 0 && !bytes.Equal(r.ExpectEpoch, h.Epoch):
		reason = "the epoch is not the expected one"
	case slices.ContainsFunc(r.Set, func(m *vipkvpb.Member) bool { return m.FirstSeq > t.nextSeq(r.Stream) }):
		reason = "a first_seq lies after the next record"
	default:
		return nil
	}
	return t.conflict(&vipkvpb.AppendRequest{Stream: r.Stream}, reason)
}

// nextSeq returns the number that the next record of a stream gets.
func (t *tenant) nextSeq(name []byte) uint64 {
	return max(t.streams[string(name)].head().LastSeq, uint64(t.deletedRecords[string(name)])) + 1
}

func (t *tenant) setMembers(r *vipkvpb.SetMembersRequest, version uint64) *vipkvpb.SetMembersResponse {
	res, next := &vipkvpb.SetMembersResponse{Version: version}, t.nextSeq(r.Stream)
	if r.Record != nil {
		res.Seq = t.append(&vipkvpb.AppendRequest{Stream: r.Stream, Records: []*vipkvpb.Record{r.Record}}, "", version).FirstSeq
	}
	st := t.streams[string(r.Stream)]
	for _, want := range r.Set {
		m := cmp.Or(st.members[want.User], &member{})
		m.set = &vipkvpb.Member{User: want.User, FirstSeq: cmp.Or(want.FirstSeq, m.set.GetFirstSeq(), next), ReadOnly: want.ReadOnly,
			Data: want.Data, Version: version}
		st.members[want.User], st.changedAt = m, version
		delete(t.left[want.User], string(r.Stream))
		t.changes.add(st, &vipkvpb.Change{Kind: kindMember, Key: r.Stream, Version: version, Member: m.set})
	}
	for _, user := range r.Remove {
		if t.left[user] == nil {
			t.left[user] = map[string]uint64{}
		}
		t.left[user][string(r.Stream)] = version
		t.removeMember(r.Stream, user, version, false)
	}
	return res
}

func (t *tenant) removeMember(name []byte, user string, version uint64, erased bool) {
	st := t.streams[string(name)]
	delete(st.members, user)
	st.changedAt = version
	t.changes.add(st, &vipkvpb.Change{Kind: kindMember, Key: name, Version: version, Member: &vipkvpb.Member{User: user},
		Removed: true, Erased: erased})
}

func (n *conversationsServer) Members(ctx context.Context, r *vipkvpb.MembersRequest) (*vipkvpb.MembersResponse, error) {
	res := &vipkvpb.MembersResponse{}
	return res, n.asTenant(ctx, func(_ *store, t *tenant) error {
		if err := checkSize("limit", int(r.Limit), memberChangesMax); err != nil {
			return err
		}
		if user := cmp.Or(r.User, holderOf(ctx).User()); user != "" {
			if _, _, err := t.membership(r.Stream, user); err != nil {
				return err
			}
		}
		st := t.streams[string(r.Stream)]
		if res.Head = st.head(); st == nil {
			return nil
		}
		for _, user := range slices.Sorted(maps.Keys(st.members)) {
			if user > r.After {
				res.Members = append(res.Members, st.members[user].message())
			}
		}
		if page, more := cutPage(res.Members, cmp.Or(r.Limit, 100), 0); more {
			res.Members, res.NextAfter = page, page[len(page)-1].User
		}
		return nil
	})
}

// EraseUser erases the user from one conversation in each call, so that a client needs several calls.
func (n *conversationsServer) EraseUser(ctx context.Context, r *vipkvpb.EraseUserRequest) (*vipkvpb.EraseUserResponse, error) {
	res := &vipkvpb.EraseUserResponse{}
	return res, n.asUser(ctx, r.User, func(s *store, t *tenant, user string) error {
		names := slices.AppendSeq(t.joined(user), maps.Keys(t.left[user]))
		if len(names) == 0 {
			return nil
		}
		if res.Conversations = 1; len(names) > 1 {
			res.ResumeToken = []byte("more")
		}
		name := slices.Min(names)
		if delete(t.left[user], name); t.streams[name] == nil {
			return nil
		}
		t.removeMember([]byte(name), user, s.nextTimestamp(), true)
		for _, rec := range t.streams[name].records {
			if rec.GetSender() == user {
				t.amend(s, []byte(name), rec, &vipkvpb.Record{State: redacted})
				res.Records++
			}
		}
		return nil
	})
}

// joined returns the names of a user's conversations, in no order.
func (t *tenant) joined(user string) (names []string) {
	for name, st := range t.streams {
		if st.members[user] != nil {
			names = append(names, name)
		}
	}
	return names
}
