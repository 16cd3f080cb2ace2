package main

import (
	"context"
	"errors"
	"regexp"
	"strings"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/rpcerr"
)

// rooms is the data of one tenant. No name contains the tenant: its credential keeps it apart from all others.
//
// Each room is a conversation, and is identified by the name of its stream. The cluster keeps its members and their read
// cursors, and refuses the calls of anybody else.
//
//	stream room/NAME          a public room, which anybody may find, join and read from the beginning
//	stream private/ID         a private room; names of streams are not encrypted, so its title is an annotation
//	stream direct/ALIASALIAS  the direct messages of two users, whose aliases are sorted
//	stream self/ALIAS         a record whose sender is the user
//	key alias-key             the secret from which aliases are made
//	keys typing/ROOM:ALIAS    who is typing; they expire
//	keys assistant...         the positions of the assistant
type rooms struct {
	c        *client.Client
	aliasKey []byte
}

const (
	publicPrefix  = "room/"
	privatePrefix = "private/"
	directPrefix  = "direct/"
	general       = publicPrefix + "general" // the room that everybody is in

	namePattern = `[\pL\pN][\pL\pM\pN _.-]{0,31}` // of a user or a room; it has no slash
	idPattern   = `[\w-]{1,64}`                   // of a message or a private room; the browser chooses it
)

var validRoom = regexp.MustCompile(`^(` + publicPrefix + namePattern + `|` + privatePrefix + idPattern +
	`|` + directPrefix + aliasPattern + aliasPattern + `|` + legacyRoomPattern + `)$`)

// refusal is an error that is worded for the user.
type refusal string

func (r refusal) Error() string { return string(r) }

// is reports whether err is, or wraps, an error of type E.
func is[E error](err error) bool {
	_, ok := errors.AsType[E](err)
	return ok
}

// openRooms prepares a tenant. If that has no room general, it makes one with a message of welcome.
func openRooms(ctx context.Context, c *client.Client, welcome string) (rooms, error) {
	key, err := loadAliasKey(ctx, c)
	if err != nil {
		return rooms{}, err
	}
	r := rooms{c, key}
	return r, r.begin(ctx, general, body{User: assistantName, Text: welcome}.record())
}

// begin makes a stream with its first record, unless the stream exists.
func (r rooms) begin(ctx context.Context, stream string, first client.Record) error {
	_, err := r.c.Append(ctx, stream, []client.Record{first}, client.AppendOptions{ExpectLastSeq: new(uint64(0))})
	if is[*rpcerr.StreamConflictError](err) {
		return nil
	}
	return err
}

// enter prepares the rooms of a user who has opened the page.
func (r rooms) enter(ctx context.Context, user string) error {
	if err := r.register(ctx, user); err != nil {
		return err
	}
	if err := r.adoptCursors(ctx, user); err != nil {
		return err
	}
	if err := r.adoptMutes(ctx, user); err != nil {
		return err
	}
	return r.join(ctx, user, general)
}

// create makes a room with its first members, unless the room exists.
func (r rooms) create(ctx context.Context, room, text string, users ...string) error {
	if err := r.register(ctx, users...); err != nil {
		return err
	}
	changes := client.MemberChanges{Record: notice(text), ExpectLastSeq: new(uint64(0))}
	for _, user := range users {
		changes.Set = append(changes.Set, client.Member{User: user})
	}
	_, err := r.c.SetMembers(ctx, room, changes)
	if is[*rpcerr.StreamConflictError](err) {
		return nil
	}
	return err
}

// createPublic makes a public room, or joins it if it exists.
func (r rooms) createPublic(ctx context.Context, user, name string) (room string, err error) {
	room = publicPrefix + name
	if err := r.create(ctx, room, r.alias(user)+" opened the room.", user); err != nil {
		return "", err
	}
	return room, r.join(ctx, user, room)
}

// createPrivate makes a private room. A repeated call has the same id, and so makes no second room.
func (r rooms) createPrivate(ctx context.Context, user, name, id string) (room string, err error) {
	room = privatePrefix + id
	if err := r.create(ctx, room, r.alias(user)+" opened the room.", user); err != nil {
		return "", err
	}
	if err := r.skipOpening(ctx, user, room); err != nil { // fails if the room is somebody else's
		return "", err
	}
	_, err = r.c.Annotate(ctx, room, "", 0, withField(nil, "title", name), client.AnnotateOptions{IfVersion: new(uint64(0))})
	if is[*rpcerr.ConditionFailedError](err) {
		return room, nil
	}
	return room, err
}

// direct returns the room of two users, which is the same whoever begins.
func (r rooms) direct(ctx context.Context, user, other string) (room string, err error) {
	if user == other {
		return "", refusal("Enter the name of somebody else.")
	}
	if room, err = r.legacyDirect(ctx, user, other); room != "" || err != nil {
		return room, err
	}
	if err := r.checkKnown(ctx, other); err != nil {
		return "", err
	}
	a, b := r.alias(user), r.alias(other)
	room = directPrefix + min(a, b) + max(a, b)
	if err := r.create(ctx, room, a+" started the conversation.", user, other); err != nil {
		return "", err
	}
	for _, member := range []string{user, other} {
		if _, err := r.add(ctx, member, room); err != nil { // one who was erased sees only what is sent from now on
			return "", err
		}
		if err := r.skipOpening(ctx, member, room); err != nil {
			return "", err
		}
	}
	return room, nil
}

// skipOpening marks a room's first record as read if it is a notice. A conversation must begin with a record, so this is
// the only notice that is no annotation.
func (r rooms) skipOpening(ctx context.Context, user, room string) error {
	page, err := r.c.HistoryPage(ctx, room, user, client.HistoryOptions{Before: 2})
	if err != nil || len(page.Records) == 0 || page.Member.ReadSeq > 0 || !messageOf(page.Records[0]).Notice {
		return err
	}
	return r.markRead(ctx, user, room, 1)
}

// checkMember fails with *rpcerr.NotMemberError unless the user is in the room.
func (r rooms) checkMember(ctx context.Context, user, room string) error {
	_, err := r.c.MembersPage(ctx, room, client.MembersOptions{User: user, Limit: 1})
	return err
}

// add makes a user a member, unless the user is one. In a public room, the user sees the whole
// history. In a private room, the user sees what is sent from now on.
func (r rooms) add(ctx context.Context, user, room string) (added bool, err error) {
	member := client.Member{User: user}
	if strings.HasPrefix(room, publicPrefix) {
		member.FirstSeq = 1
	}
	_, err = r.c.SetMembersIf(ctx, room, client.MemberChanges{Set: []client.Member{member}}, client.MemberCondition{User: user})
	if is[*rpcerr.ConditionFailedError](err) {
		return false, nil
	}
	return err == nil, err
}

const errNoSuchRoom = refusal("There is no such public room.")

// join adds a user to a public room.
func (r rooms) join(ctx context.Context, user, room string) error {
	if !strings.HasPrefix(room, publicPrefix) {
		return errNoSuchRoom
	}
	if _, err := r.add(ctx, user, room); is[*rpcerr.StreamConflictError](err) {
		return errNoSuchRoom
	} else if err != nil {
		return err
	}
	return r.skipOpening(ctx, user, room)
}

// invite lets a member add somebody. SetMembers does not ask who calls it, so the application decides who may.
func (r rooms) invite(ctx context.Context, user, room, guest string) error {
	if err := r.checkMember(ctx, user, room); err != nil {
		return err
	}
	if strings.HasPrefix(room, directPrefix) {
		return refusal("Direct messages are for two people. Open a private room for more.")
	}
	if err := r.checkKnown(ctx, guest); err != nil {
		return err
	}
	if err := r.register(ctx, guest); err != nil {
		return err
	}
	if added, err := r.add(ctx, guest, room); !added {
		return err
	}
	if err := r.skipOpening(ctx, guest, room); err != nil {
		return err
	}
	return r.announce(ctx, room, r.alias(user)+" invited "+r.alias(guest)+".")
}

// leave removes a user from a room. The user's messages stay.
func (r rooms) leave(ctx context.Context, user, room string) error {
	if room == general || strings.HasPrefix(room, directPrefix) {
		return refusal("You cannot leave this conversation.")
	}
	if err := r.checkMember(ctx, user, room); is[*rpcerr.NotMemberError](err) {
		return nil
	} else if err != nil {
		return err
	}
	_, err := r.c.SetMembers(ctx, room, client.MemberChanges{Remove: []string{user}})
	if err != nil || !strings.HasPrefix(room, privatePrefix) {
		return err
	}
	return r.announce(ctx, room, r.alias(user)+" left.")
}

// listing is an entry in the directory of public rooms.
type listing struct {
	Room    string `json:"room"`
	Members int    `json:"members"`
}

// directory is the answer to a search for public rooms.
type directory struct {
	Rooms []listing `json:"rooms"`
	More  bool      `json:"more"` // further rooms match
}

const directoryRoomsMax = 50

// browse returns the first public rooms whose names begin with a prefix, ordered by name.
func (r rooms) browse(ctx context.Context, prefix string) (directory, error) {
	d := directory{Rooms: []listing{}}
	for stream, err := range r.c.Streams(ctx, publicPrefix+prefix) {
		if d.More = len(d.Rooms) == directoryRoomsMax; d.More || err != nil {
			return d, err
		}
		if validRoom.MatchString(stream.Name) {
			d.Rooms = append(d.Rooms, listing{stream.Name, stream.Head.Members})
		}
	}
	return d, nil
}
