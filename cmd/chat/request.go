package main

import (
	"context"
	"regexp"
	"strings"
	"time"

	"github.com/vipkv/vipkv/kv/client"
)

const textBytesMax = 16 << 10

var (
	validName = regexp.MustCompile(`^` + namePattern + `$`)
	validID   = regexp.MustCompile(`^` + idPattern + `$`)

	validReaction = regexp.MustCompile(`^[^\pZ\p{Cc}]{1,64}$`)
)

// request is the body of each call of the page.
type request struct {
	User  string           `json:"user"` // a real application takes the user from its session instead
	Room  string           `json:"room"`
	Name  string           `json:"name"` // of a room, or of another user
	Text  string           `json:"text"`
	ID    string           `json:"id"`
	Seq   uint64           `json:"seq"`
	Root  uint64           `json:"root"` // the first message of a thread; 0: the room itself
	Time  time.Time        `json:"time,omitzero"`
	On    bool             `json:"on"` // set a reaction or a mute, instead of removing it
	State client.SyncState `json:"state"`
}

// fields is a set of the fields of a request, besides User.
type fields int

const (
	needRoom fields = 1 << iota
	needName
	needPerson // Name, for a user
	needText
	needID
	needSeq
	needRoot
	needReaction // Text, for a reaction
)

// problem returns what is wrong with the user or the needed fields of a request, or "".
func (q request) problem(needs fields) string {
	switch {
	case !validName.MatchString(q.User), needs&(needName|needPerson) != 0 && !validName.MatchString(q.Name):
		return "A name has up to 32 letters, digits, spaces, dots and dashes."
	case strings.EqualFold(q.User, assistantName):
		return "That name is taken by the assistant."
	case needs&needPerson != 0 && strings.EqualFold(q.Name, assistantName):
		return "The assistant is in every room. Write @assistant to ask it."
	case needs&needRoom != 0 && !validRoom.MatchString(q.Room):
		return "The request does not say which room it means."
	case needs&needText != 0 && (strings.TrimSpace(q.Text) == "" || len(q.Text) > textBytesMax):
		return "A message must have some text, and at most 16 KiB."
	case needs&needID != 0 && !validID.MatchString(q.ID):
		return "The request needs an id of up to 64 letters, digits and dashes."
	case needs&needReaction != 0 && !validReaction.MatchString(q.Text):
		return "A reaction has up to 64 characters, and no spaces."
	case needs&needSeq != 0 && q.Seq == 0, needs&needRoot != 0 && q.Root == 0:
		return "The request does not say which message it means."
	}
	return ""
}

// action is a call that the page can make. Each can be repeated safely.
type action struct {
	needs fields
	do    func(context.Context, rooms, request) (answer any, err error)
}

// actions returns the calls of the page by name.
func actions() map[string]action {
	return map[string]action{
		"enter": {0, func(ctx context.Context, r rooms, q request) (any, error) {
			return nil, r.enter(ctx, q.User)
		}},
		"browse": {0, func(ctx context.Context, r rooms, q request) (any, error) {
			return r.browse(ctx, q.Name)
		}},
		"create": {needName, func(ctx context.Context, r rooms, q request) (any, error) {
			return r.createPublic(ctx, q.User, q.Name)
		}},
		"create-private": {needName | needID, func(ctx context.Context, r rooms, q request) (any, error) {
			return r.createPrivate(ctx, q.User, q.Name, q.ID)
		}},
		"direct": {needPerson, func(ctx context.Context, r rooms, q request) (any, error) {
			return r.direct(ctx, q.User, q.Name)
		}},
		"join": {needRoom, func(ctx context.Context, r rooms, q request) (any, error) {
			return nil, r.join(ctx, q.User, q.Room)
		}},
		"invite": {needRoom | needPerson, func(ctx context.Context, r rooms, q request) (any, error) {
			return nil, r.invite(ctx, q.User, q.Room, q.Name)
		}},
		"leave": {needRoom, func(ctx context.Context, r rooms, q request) (any, error) {
			return nil, r.leave(ctx, q.User, q.Room)
		}},
		"history": {needRoom, func(ctx context.Context, r rooms, q request) (any, error) {
			return r.history(ctx, q.User, q.Room, q.Seq)
		}},
		"later": {needRoom, func(ctx context.Context, r rooms, q request) (any, error) {
			return r.later(ctx, q.User, q.Room, q.Seq, q.Time)
		}},
		"thread": {needRoom | needRoot, func(ctx context.Context, r rooms, q request) (any, error) {
			return r.thread(ctx, q.User, q.Room, q.Root, q.Seq)
		}},
		"read-thread": {needRoom | needRoot | needSeq, func(ctx context.Context, r rooms, q request) (any, error) {
			return nil, r.c.MarkThreadRead(ctx, q.Room, q.User, q.Root, q.Seq)
		}},
		"send": {needRoom | needID | needText, func(ctx context.Context, r rooms, q request) (any, error) {
			return nil, r.send(ctx, q.User, q.Room, q.ID, q.Text, q.Root)
		}},
		"edit": {needRoom | needSeq | needText, func(ctx context.Context, r rooms, q request) (any, error) {
			return nil, r.edit(ctx, q.User, q.Room, q.Seq, q.Text)
		}},
		"recall": {needRoom | needSeq, func(ctx context.Context, r rooms, q request) (any, error) {
			return nil, r.recall(ctx, q.User, q.Room, q.Seq)
		}},
		"react": {needRoom | needSeq | needReaction, func(ctx context.Context, r rooms, q request) (any, error) {
			return nil, r.react(ctx, q.User, q.Room, q.Seq, q.Text, q.On)
		}},
		"rename": {needRoom | needName, func(ctx context.Context, r rooms, q request) (any, error) {
			return nil, r.rename(ctx, q.User, q.Room, q.Name)
		}},
		"mute": {needRoom, func(ctx context.Context, r rooms, q request) (any, error) {
			return nil, r.mute(ctx, q.User, q.Room, q.On)
		}},
		"typing": {needRoom, func(ctx context.Context, r rooms, q request) (any, error) {
			return nil, r.typing(ctx, q.User, q.Room)
		}},
		"read": {needRoom | needSeq, func(ctx context.Context, r rooms, q request) (any, error) {
			return nil, r.markRead(ctx, q.User, q.Room, q.Seq)
		}},
	}
}
