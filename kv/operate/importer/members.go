package importer

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/rpcerr"
)

const (
	membersPerCall = 1000 // the limit of SetMembers
	marksAtOnce    = 8
)

// setMembers adds the members that a conversation lacks, after all its messages, and marks these as read for the members.
// It changes no existing member otherwise, and removes none.
//
// The cursors move last, so they show that an earlier run has finished this step. setMembers then adds nobody, because a
// user who is missing has been removed since. Nor does it add a user whose messages it has found erased.
func (s *stream) setMembers(ctx context.Context, end message) error {
	wanted := end.members[:0]
	for _, m := range end.members {
		if erased, err := s.wasErased(m.User); err != nil {
			return err
		} else if !erased {
			wanted = append(wanted, m)
		}
	}
	cursors, err := s.cursorsOf(ctx, wanted)
	if err != nil {
		return s.wrapError(err)
	}
	var missing []client.Member
	var unread []string
	finished := len(cursors) > 0
	for _, m := range wanted {
		seq, isMember := cursors[m.User]
		if !isMember {
			missing = append(missing, m)
		} else {
			s.offerExample(m.User, m.User == end.sender)
		}
		if seq < s.messageSeq {
			unread, finished = append(unread, m.User), finished && !isMember
		}
	}
	if finished || s.cl == nil && !s.isNew {
		return nil
	}
	if s.cfg.DryRun {
		s.members += uint64(len(missing))
		return nil
	}
	for part := range slices.Chunk(missing, membersPerCall) {
		full, err := s.addMembers(ctx, part)
		if err != nil {
			return s.wrapError(err)
		}
		for _, user := range full {
			s.shared.warn(end, fmt.Sprintf("the user %q has as many conversations as a user may have, and becomes no member of this one", user))
			unread = slices.DeleteFunc(unread, func(other string) bool { return other == user })
		}
	}
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(marksAtOnce)
	for _, user := range unread {
		s.offerExample(user, user == end.sender)
		g.Go(func() error {
			_, err := s.cl.MarkRead(ctx, s.name, user, s.messageSeq, client.MarkReadOptions{})
			return err
		})
	}
	if err := g.Wait(); err != nil {
		return s.wrapError(err)
	}
	return nil
}

// addMembers adds members, except the users who are at their limit of conversations, as a workspace's bot may be. It
// returns those, and changes the slice.
func (s *stream) addMembers(ctx context.Context, members []client.Member) (full []string, err error) {
	for len(members) > 0 {
		if _, err = s.cl.SetMembers(ctx, s.name, client.MemberChanges{Set: members}); err == nil {
			break
		}
		limit, ok := errors.AsType[*rpcerr.TooLargeError](err)
		i := slices.IndexFunc(members, func(m client.Member) bool {
			return ok && limit.What == fmt.Sprintf("number of conversations of the user %q", m.User)
		})
		if i < 0 {
			return nil, err
		}
		full = append(full, members[i].User)
		members = slices.Delete(members, i, i+1)
	}
	s.members += uint64(len(members))
	return full, nil
}

// cursorsOf returns the read cursors of those of the wanted users who are members. wanted is ordered by user.
func (s *stream) cursorsOf(ctx context.Context, wanted []client.Member) (map[string]uint64, error) {
	cursors := make(map[string]uint64)
	if s.cl == nil {
		return cursors, nil
	}
	for m, err := range s.cl.Members(ctx, s.name, client.MembersOptions{Limit: membersPerCall}) {
		if err != nil {
			return nil, err
		}
		if _, ok := slices.BinarySearchFunc(wanted, m.User, func(w client.Member, user string) int { return strings.Compare(w.User, user) }); ok {
			cursors[m.User] = m.ReadSeq
		}
	}
	return cursors, nil
}

// noteErased remembers that the record of a message has lost its sender.
func (s *stream) noteErased(m message) error {
	return s.shared.put(&s.shared.erased, keyOf(s.tenant, s.name, m.sender))
}

// wasErased reports whether noteErased has seen a message of the user. It is safe for concurrent use.
func (s *stream) wasErased(user string) (bool, error) {
	return s.shared.get(&s.shared.erased, keyOf(s.tenant, s.name, user), nil)
}
