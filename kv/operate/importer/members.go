package importer

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/rpcerr"
)

const (
	membersPerCall = 1000 // the limit of SetMembers

	tooManyConversations = "the user %q has as many conversations as a user may have, and becomes no member of this one"
)

// departures says which of the users whom an export does not have as members of a chat have left it.
type departures struct {
	all          bool            // the export lists the members
	users, names map[string]bool // those whom a message removes, by id or only by name
}

func (d *departures) include(m client.Member) bool {
	return d != nil && (d.all || d.users[m.User] || d.names[string(m.Data)])
}

// noteDeparture adds to one of the sets of departures.
func noteDeparture(set map[string]bool, text string) {
	if text != "" && len(text) <= memberBytesMax && len(set) < membersMax {
		set[text] = true
	}
}

// memberPlan compares the members of a file, those of the conversation, and those that earlier imports have known.
type memberPlan struct {
	*stream
	end     message
	state   *importState
	guessed bool // an earlier import has left no state; see guessState

	wanted   []client.Member // those of the file, ordered by user, except users whose messages were found erased
	isMember []bool          // by the index in wanted
	// A member who has read up to readFrom gets the cursor readTo.
	readFrom, readTo uint64

	add              []client.Member
	remove, caughtUp []string
	behind           bool // the imported messages stay unread for a member
}

// setMembers follows all messages of a conversation. It adds the users who have never been members, moves read cursors, and
// updates st. The caller saves st afterwards, so the next run finishes an interrupted one.
func (s *stream) setMembers(ctx context.Context, end message, st *importState) (err error) {
	p := memberPlan{stream: s, end: end, state: st, wanted: end.members[:0], readTo: max(s.messageSeq, st.seq)}
	for _, m := range end.members {
		if erased, err := s.wasErased(m.User); err != nil {
			return err
		} else if !erased {
			p.wanted = append(p.wanted, m)
		}
	}
	p.isMember = make([]bool, len(p.wanted))
	if s.lastSeq > 0 {
		err = p.planPresent(ctx)
	}
	if err == nil {
		err = p.planMissing()
	}
	if err != nil {
		return err
	}
	if p.behind && s.appendedFrom != 0 {
		s.shared.warn(end, "a member has unread messages in the conversation, so the imported ones after these count as unread too")
	}
	if s.cfg.DryRun {
		s.members += uint64(len(p.add))
		s.report(&s.shared.removed, p.remove...)
		return nil
	}
	return p.apply(ctx)
}

// planPresent decides on the members that the conversation has.
func (p *memberPlan) planPresent(ctx context.Context) (err error) {
	if p.guessed, err = p.guessState(ctx, p.state, p.wanted); err != nil {
		return err
	}
	if p.readFrom, err = p.mustHaveRead(ctx, p.state); err != nil {
		return err
	}
	for next := (&client.MembersOptions{Limit: membersPerCall}); next != nil; {
		page, err := p.cl.MembersPage(ctx, p.name, *next)
		if err != nil {
			return err
		}
		for _, m := range page.Members {
			p.planMember(m, page.Head)
		}
		next = page.Next
	}
	return nil
}

func (p *memberPlan) planMember(m client.Member, head client.Head) {
	i, wanted := slices.BinarySearchFunc(p.wanted, m.User, func(w client.Member, user string) int { return strings.Compare(w.User, user) })
	st, user := p.state, p.hashUser(m.User)
	first := st.stored.Version == 0 || !st.knows(user) // no finished import has recorded the user
	if !wanted && first && !p.guessed {
		return // the application has added the member, who has not seen the messages elsewhere
	}
	if st.remember(user, wanted) && first {
		st.users[user] = wanted
	}
	switch {
	case wanted:
		p.isMember[i] = true
		p.offerExample(m.User, m.User == p.end.sender)
	case !p.end.left.include(m) || p.messageSeq < st.seq: // an older export lacks those who have joined since
	case p.cfg.RemoveLeft && st.users[user]:
		p.remove, st.users[user] = append(p.remove, m.User), false
		return
	default:
		p.report(&p.shared.left, m.User)
		return
	}
	interrupted := first && wanted && m.ReadSeq == 0 && m.Version > head.LastVersion // after it had added the member
	switch read := head.LastSeq - m.Unread(head); {
	case read >= p.readTo:
	case read >= p.readFrom || interrupted:
		p.caughtUp = append(p.caughtUp, m.User)
	default:
		p.behind = true
	}
}

// planMissing decides on the wanted users who are no members.
func (p *memberPlan) planMissing() error {
	for i, m := range p.wanted {
		if p.isMember[i] {
			continue
		}
		st, user := p.state, p.hashUser(m.User)
		sent, err := p.shared.get(&p.shared.liveSenders, keyOf(p.tenant, p.name, m.User), nil)
		switch wasMember := sent || st.knows(user); {
		case err != nil:
			return err
		case !st.remember(user, false):
			p.shared.warn(p.end, fmt.Sprintf("the conversation has had %d members, and imports add no more", stateUsersMax))
		case wasMember && !p.cfg.Readmit:
			st.users[user] = false
			p.report(&p.shared.keptOut, m.User)
			if p.guessed {
				p.shared.warn(p.end, "no earlier import has recorded the conversation's members, so a user who stays out may never have been one")
			}
		default:
			p.add, st.users[user] = append(p.add, m), true
		}
	}
	return nil
}

func (p *memberPlan) apply(ctx context.Context) error {
	for part := range slices.Chunk(p.remove, membersPerCall) {
		if _, err := p.cl.SetMembers(ctx, p.name, client.MemberChanges{Remove: part}); err != nil {
			return fmt.Errorf("remove the members who have left: %w", err)
		}
		p.report(&p.shared.removed, part...)
	}
	for part := range slices.Chunk(p.add, membersPerCall) {
		full, err := p.addMembers(ctx, part)
		if err != nil {
			return err
		}
		for _, user := range full {
			p.shared.warn(p.end, fmt.Sprintf(tooManyConversations, user))
			delete(p.state.users, p.hashUser(user))
		}
		for _, m := range part[:len(part)-len(full)] {
			p.offerExample(m.User, m.User == p.end.sender)
			p.caughtUp = append(p.caughtUp, m.User)
		}
	}
	return p.markRead(ctx, p.caughtUp, p.readTo)
}

// addMembers adds members, except the users who are at their limit of conversations, as a workspace's bot may be. It
// returns those, and moves the others to the front of the slice.
func (s *stream) addMembers(ctx context.Context, members []client.Member) (full []string, err error) {
	bytes := 0
	for _, m := range members {
		bytes += memberOverheadBytes + len(m.Data) + 2*(len(s.name)+len(m.User))
	}
	if err := s.takeRoom(ctx, bytes); err != nil {
		return nil, err
	}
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

// noteErased remembers that the record of a message has lost its sender.
func (s *stream) noteErased(m message) error {
	return s.shared.put(&s.shared.erased, keyOf(s.tenant, s.name, m.sender))
}

// wasErased reports whether noteErased has seen a message of the user. It is safe for concurrent use.
func (s *stream) wasErased(user string) (bool, error) {
	return s.shared.get(&s.shared.erased, keyOf(s.tenant, s.name, user), nil)
}
