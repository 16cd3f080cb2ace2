package importer

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"time"

	"github.com/vipkv/vipkv/kv/client"
)

// This file compares a chat with a conversation that the catalogue does not know: one of an application, or of an import
// that kept no catalogue. It also serves chats whose files have no id.

// SameName says what to do if a conversation has the name of a chat, but seems to be another one.
type SameName int

// The choices for such a chat.
const (
	SameNameRefuse   SameName = iota
	SameNameJoin              // it continues the conversation
	SameNameSeparate          // it gets a conversation of its own
)

// verdict says whose a conversation is.
type verdict int

const (
	otherChat  verdict = iota
	likelySame         // nothing speaks against it, or the user has said so
	sameChat           // also if it does not exist yet
)

func (f *filing) matchByContent(ctx context.Context, name string) (verdict, error) {
	if f.cl == nil || f.chat.origin.idInName {
		return sameChat, nil
	}
	if head, err := f.cl.Head(ctx, name); err != nil || !head.Exists {
		return sameChat, err
	}
	page, err := f.cl.Read(ctx, name, client.ReadOptions{Since: time.UnixMilli(f.first.sentMs), Limit: 100, MaxBytes: readPageBytes})
	if err != nil {
		return otherChat, err
	}
	if slices.ContainsFunc(page.Records, f.isFirstMessage) || slices.ContainsFunc(page.Records, f.isHeldMessage) {
		return sameChat, f.warnOfThirdMember(ctx, name)
	}
	switch doubt, err := f.doubt(ctx, name); {
	case err != nil:
		return otherChat, err
	case doubt == "" || f.SameName == SameNameJoin:
		return likelySame, nil
	case f.SameName == SameNameSeparate:
		return otherChat, nil
	default:
		return otherChat, &Error{Mismatch, "the conversation exists, and may be another chat of this name: " + doubt,
			"if it is another one, give --same-name separate; --same-name join lets the members of each read both"}
	}
}

func (f *filing) isFirstMessage(r client.Record) bool {
	e, m := entryOf(r), f.first
	if e.timeMs == m.sentMs {
		return r.ClientID == m.clientID || isErased(r)
	}
	return r.ClientID == m.clientID && m.hasBody(e.body)
}

// isHeldMessage reports whether a record has the id and the time of one of the chat's next messages. The first ones may
// have been truncated.
func (f *filing) isHeldMessage(r client.Record) bool {
	ms := r.OriginalTime.UnixMilli()
	return slices.ContainsFunc(f.chat.held, func(e *entry) bool {
		if e.micros/1000 != ms {
			return false
		}
		fields, err := f.chat.r.fieldSet(e.line, e.raw)
		return err == nil && r.ClientID == cmp.Or(fields.text("ts"), fields.text("id"))
	})
}

// isNextAfter reports whether the chat's first message has the number that follows a record's, as in a large group of Telegram.
func (f *filing) isNextAfter(r client.Record) bool {
	n, err := strconv.ParseUint(r.ClientID, 10, 63)
	return err == nil && f.first.clientID == strconv.FormatUint(n+1, 10)
}

// warnOfThirdMember points out a personal chat that an import without a catalogue may have joined with another.
func (f *filing) warnOfThirdMember(ctx context.Context, name string) error {
	if !f.chat.origin.personal {
		return nil
	}
	page, err := f.cl.MembersPage(ctx, name, client.MembersOptions{Limit: 3})
	if err == nil && len(page.Members) > 2 {
		f.warn("the conversation of this personal chat has more than two members, who can all read it; check them")
	}
	return err
}

// doubt returns a reason to think that a conversation is not that of the chat, or "".
func (f *filing) doubt(ctx context.Context, name string) (string, error) {
	o, users := f.chat.origin, f.chat.users
	members, common, hasOwner := 0, 0, false
	for m, err := range f.cl.Members(ctx, name, client.MembersOptions{Limit: membersPerCall}) {
		if err != nil {
			return "", err
		}
		if members, hasOwner = members+1, hasOwner || m.User == o.owner; users[m.User] {
			common++
		}
	}
	last, err := f.cl.Latest(ctx, name, 1)
	switch {
	case err != nil || len(last) == 0 && members == common: // it shows nothing to anybody else
		return "", err
	case o.personal && o.owner == "":
		return "the export does not say whose account it is from", nil
	case o.personal && !hasOwner:
		return "the owner of the exported account is no member of it", nil
	case len(users) > common:
		return "it has other members, and the chat's new users could read its history", nil
	case members > common && o.Private && !slices.ContainsFunc(last, f.isNextAfter):
		return "it has further members, who could read the private chat", nil
	}
	if !o.created.IsZero() {
		page, err := f.cl.Read(ctx, name, client.ReadOptions{Until: o.created, Limit: 1})
		if err != nil || len(page.Records) > 0 {
			return "it has messages from before the chat was created", err
		}
	}
	return "", nil
}
