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
//	stream room/NAME         a public room, which anybody may find, join and read from the beginning
//	stream private/NAME/ID   a private room; the random ID keeps rooms of the same name apart
//	stream direct/USER/USER  the direct messages of two users, whose names are sorted
//	keys assistant...        the positions of the assistant
type rooms struct{ c *client.Client }

const (
	publicPrefix  = "room/"
	privatePrefix = "private/"
	directPrefix  = "direct/"
	general       = publicPrefix + "general" // the room that everybody is in

	namePattern = `[\pL\pN][\pL\pM\pN _.-]{0,31}` // of a user or a room; it has no slash
	idPattern   = `[\w-]{1,64}`                   // of a message or a private room; the browser chooses it
)

var validRoom = regexp.MustCompile(`^(` + publicPrefix + namePattern + `|` + privatePrefix + namePattern + `/` + idPattern +
	`|` + directPrefix + namePattern + `/` + namePattern + `)$`)

// refusal is an error that is worded for the user.
type refusal string

func (r refusal) Error() string { return string(r) }

// is reports whether err is, or wraps, an error of type E.
func is[E error](err error) bool {
	_, ok := errors.AsType[E](err)
	return ok
}

// welcome makes the room general, unless it exists.
func (r rooms) welcome(ctx context.Context, text string) error {
	_, err := r.c.Append(ctx, general, []client.Record{body{User: assistantName, Text: text}.record()},
		client.AppendOptions{ExpectLastSeq: new(uint64(0))})
	if is[*rpcerr.StreamConflictError](err) {
		return nil
	}
	return err
}

// enter prepares the rooms of a user who has opened the page.
func (r rooms) enter(ctx context.Context, user string) error {
	if err := r.adoptCursors(ctx, user); err != nil {
		return err
	}
	return r.join(ctx, user, general)
}

// create makes a room with its first members, unless the room exists.
func (r rooms) create(ctx context.Context, room, text string, users ...string) error {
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
	if err := r.create(ctx, room, user+" opened the room.", user); err != nil {
		return "", err
	}
	return room, r.join(ctx, user, room)
}

// createPrivate makes a private room. A repeated call has the same id, and so makes no second room.
func (r rooms) createPrivate(ctx context.Context, user, name, id string) (room string, err error) {
	room = privatePrefix + name + "/" + id
	return room, r.create(ctx, room, user+" opened the room.", user)
}

// direct returns the room of two users, which is the same whoever begins.
func (r rooms) direct(ctx context.Context, user, other string) (room string, err error) {
	if user == other {
		return "", refusal("Enter the name of somebody else.")
	}
	room = directPrefix + min(user, other) + "/" + max(user, other)
	return room, r.create(ctx, room, user+" started the conversation.", user, other)
}

// checkMember fails with *rpcerr.NotMemberError unless the user is in the room.
func (r rooms) checkMember(ctx context.Context, user, room string) error {
	_, err := r.c.MembersPage(ctx, room, client.MembersOptions{User: user, Limit: 1})
	return err
}

// add makes a user a member, unless the user is one. record may be nil. In a public room, the user sees the whole
// history. In a private room, the user sees what is sent from now on.
func (r rooms) add(ctx context.Context, user, room string, record *client.Record) error {
	if err := r.checkMember(ctx, user, room); !is[*rpcerr.NotMemberError](err) {
		return err
	}
	member := client.Member{User: user}
	if strings.HasPrefix(room, publicPrefix) {
		member.FirstSeq = 1
	}
	_, err := r.c.SetMembers(ctx, room, client.MemberChanges{Set: []client.Member{member}, Record: record})
	return err
}

const errNoSuchRoom = refusal("There is no such public room.")

// join adds a user to a public room.
func (r rooms) join(ctx context.Context, user, room string) error {
	if !strings.HasPrefix(room, publicPrefix) {
		return errNoSuchRoom
	}
	err := r.add(ctx, user, room, nil)
	if is[*rpcerr.StreamConflictError](err) {
		return errNoSuchRoom
	}
	return err
}

// invite lets a member add somebody. SetMembers does not ask who calls it, so the application decides who may.
func (r rooms) invite(ctx context.Context, user, room, guest string) error {
	if err := r.checkMember(ctx, user, room); err != nil {
		return err
	}
	if strings.HasPrefix(room, directPrefix) {
		return refusal("Direct messages are for two people. Open a private room for more.")
	}
	return r.add(ctx, guest, room, notice(user+" invited "+guest+"."))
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
	changes := client.MemberChanges{Remove: []string{user}}
	if strings.HasPrefix(room, privatePrefix) {
		changes.Record = notice(user + " left.")
	}
	_, err := r.c.SetMembers(ctx, room, changes)
	return err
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
