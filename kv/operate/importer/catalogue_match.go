package importer

import (
	"context"
	"slices"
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
	if err != nil || slices.ContainsFunc(page.Records, f.isFirstMessage) {
		return sameChat, err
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
	strangers := len(users) - common
	switch {
	case o.personal && o.owner == "":
		return "the export does not say whose account it is from", nil
	case o.personal && !hasOwner:
		return "the owner of the exported account is no member of it", nil
	case strangers > 0 && strangers >= common && members > common:
		return "it has other members", nil
	}
	if !o.created.IsZero() {
		page, err := f.cl.Read(ctx, name, client.ReadOptions{Until: o.created, Limit: 1})
		if err != nil || len(page.Records) > 0 {
			return "it has messages from before the chat was created", err
		}
	}
	if strangers > 0 && f.Continue {
		f.warn("only its name and its members show that the chat continues its conversation; new members can read the earlier messages")
	}
	return "", nil
}
