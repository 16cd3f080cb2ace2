package importer

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// This file has the names and ids of Telegram's chats and users.

// Exports from before May 2021 may have the kind of an id in the bits above the lowest 32.
const (
	shiftedUser = 1
	shiftedChat = 2
)

// unshift returns an id of such an export without its kind, which is 0 if it has none.
func unshift(id string) (bare string, kind uint64) {
	n, err := strconv.ParseUint(id, 10, 64)
	if kind = n >> 32; err != nil || kind != shiftedUser && kind != shiftedChat {
		return id, 0
	}
	return strconv.FormatUint(n-kind<<32, 10), kind
}

// telegramUser returns the id of a sender as newer exports write it, such as user123 or channel456. Older ones have a number.
func telegramUser(id string) string {
	if _, err := strconv.ParseUint(id, 10, 64); err == nil {
		return "user" + id
	}
	return id
}

func writtenSender(message fieldSet) string {
	return cmp.Or(message.text("from_id"), message.text("actor_id"))
}

// telegramSender returns the sender of a message. old is true if the message has the form of an export that may shift ids.
// Newer users have ids as large as shifted ones, so the number alone does not tell.
func telegramSender(message fieldSet) (sender string, old bool) {
	id := writtenSender(message)
	if sender = telegramUser(id); sender == id || message["date_unixtime"].raw != nil {
		return sender, false
	}
	bare, kind := unshift(id)
	if kind == shiftedChat {
		return "channel" + bare, true
	}
	return "user" + bare, true
}

// telegramName returns the name of a chat's conversation, or "" if about lacks what that needs. The id is a part of it
// wherever two chats may have one name: in an account's list, with one other user, and without a name of its own.
func telegramName(about fieldSet, inList bool) string {
	name, id := about.text("name"), about.text("id")
	if name != "" && !inList && !isPersonal(about) {
		return name
	}
	if about["name"].raw != nil || isBuiltIn(about) { // the name is null for a deleted account
		name = cmp.Or(name, about.text("type"))
	}
	if name == "" || id == "" {
		return ""
	}
	return fmt.Sprintf("%s (%s)", name, id)
}

// isPersonal reports whether a chat is one with a single other user, whose name and id it has.
func isPersonal(about fieldSet) bool {
	return about.text("type") == "personal_chat" || about.text("type") == "bot_chat"
}

// isBuiltIn reports whether a chat is one that each account has, and that has no name.
func isBuiltIn(about fieldSet) bool {
	return slices.Contains([]string{"saved_messages", "replies", "verification_codes"}, about.text("type"))
}

// identify sets the chat's name, its origin and its first members, from the fields and messages that were read so far. It does
// so once, as late as possible, because the fields may follow the messages.
func (c *telegramChat) identify() error {
	if c.name != "" {
		return nil
	}
	about, x := c.about, c.export
	if c.name = cmp.Or(c.r.conversation, telegramName(about, c.list != "")); c.name == "" {
		c.r.problemsMax = 0 // each further message would be bad too
		return c.r.malformed(c.line, `the chat needs a "name" and an "id", in a large chat before its messages; `+
			"for a single chat, give --conversation")
	}
	id, kind := about.text("id"), about.text("type")
	if c.old {
		id, _ = unshift(id)
	}
	if c.list == "chats" {
		c.saw(c.line, x.owner, x.ownerName)
	}
	if isPersonal(about) {
		c.saw(c.line, telegramUser(id), about.text("name"))
	}
	c.readOnly = strings.HasSuffix(kind, "_channel")
	o := origin{chatEntry: chatEntry{Name: shortName(about.text("name")), Private: !strings.HasPrefix(kind, "public_")}}
	switch {
	case id == "":
	case isPersonal(about) || isBuiltIn(about):
		peer := telegramUser(id)
		o.personal, o.owner = true, c.ownerOf(peer)
		if o.suffix = o.owner; o.owner != "" {
			o.id, o.mirror = "telegram/"+o.owner+"/"+peer, "telegram/"+peer+"/"+o.owner
		}
	case kind == "private_group": // small groups are numbered apart from large groups and channels
		o.id, o.suffix, o.idInName = "telegram/chat"+id, id, c.list != ""
	default:
		o.id, o.suffix, o.idInName = "telegram/channel"+id, id, c.list != ""
	}
	c.origin, c.namedAfterUsers = o, isPersonal(about) || isBuiltIn(about)
	return nil
}

// ownerOf returns the user from whose account the chat with peer was exported, or "" if nothing shows that.
func (c *telegramChat) ownerOf(peer string) string {
	switch {
	case c.export.owner != "":
		return c.export.owner
	case c.about.text("type") == "saved_messages":
		return peer
	case isPersonal(c.about) && len(c.users) == 2:
		for user := range c.users {
			if user != peer {
				return user
			}
		}
	}
	return ""
}
