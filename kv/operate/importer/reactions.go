package importer

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
)

// This file reads the reactions of Slack and Telegram. annotate.go stores them.

// The limits of the store.
const (
	reactionBytesMax = 256  // of one user on one record
	reactorsMax      = 1000 // on one record
)

// reaction is the annotation of one user on a message. Its value has the user's emojis, separated by spaces.
type reaction struct{ user, value string }

// reactionReader reads one object of a message's field "reactions", and removes the users from it. ok is false if the object
// has another form.
type reactionReader func(f fieldSet) (emoji string, users []string, ok bool)

// slackReaction is the reactionReader for {"name":"+1","users":["U01"],"count":1}.
func slackReaction(f fieldSet) (emoji string, users []string, ok bool) {
	users, ok = f.texts("users")
	ok = ok || f["users"].isAbsent()
	return namedEmoji(f.without("users").text("name")), users, ok
}

// telegramReaction is the reactionReader for {"type":"emoji","emoji":"👍","count":1,"recent":[{"from_id":"user1"}]}.
func telegramReaction(f fieldSet) (emoji string, users []string, ok bool) {
	recent, ok := f.objects("recent")
	for _, who := range recent {
		users = append(users, telegramUser(who.text("from_id")))
	}
	name := f.without("recent").text("type")
	// A custom emoji has the path of its file, or a remark in parentheses if the export lacks the file.
	if file := f.text("document_id"); file != "" && file[0] != '(' {
		name = strings.TrimSuffix(path.Base(file), path.Ext(file))
	}
	return cmp.Or(withoutSpace(f.text("emoji")), namedEmoji(name)), users, ok
}

func namedEmoji(name string) string {
	if name = withoutSpace(name); name == "" {
		return ""
	}
	return ":" + name + ":"
}

func withoutSpace(s string) string { return strings.Join(strings.Fields(s), "_") }

// removeReactors moves the users of an object's field "reactions" to emojis, which lists each user's. If the field has an unknown
// form, it changes nothing, and valid is false.
func (c *chat) removeReactors(object fieldSet, emojis map[string][]string) (changed, valid bool) {
	list, valid := object.objects("reactions")
	var found []reaction
	var anonymous []map[string]any
	for _, f := range list {
		emoji, users, ok := c.readReaction(f)
		valid = valid && ok && emoji != ""
		for _, user := range users {
			found = append(found, reaction{user, emoji})
		}
		anonymous = append(anonymous, f.values())
	}
	if !valid || len(found) == 0 {
		return false, valid
	}
	for _, r := range found {
		emojis[r.user] = append(emojis[r.user], r.value)
	}
	object["reactions"] = fieldOf(anonymous)
	return true, true
}

// takeReactions removes the users from each field "reactions" of a message, at any depth, and reports whether there were any. It
// returns the reactions to the message, ordered by user. Older exports of Slack have these in the message's file or comment.
func (c *chat) takeReactions(line int, message fieldSet) (reactions []reaction, changed bool) {
	emojis := map[string][]string{} // by user
	remove := func(object fieldSet, into map[string][]string) bool {
		changed, valid := c.removeReactors(object, into)
		if !valid {
			c.r.warn(line, `field "reactions" has an unknown form, and stays in the body; erasing a user will not reach it`)
		}
		return changed
	}
	changed = remove(message, emojis)
	for _, name := range slices.Sorted(maps.Keys(message)) {
		if !bytes.Contains(message[name].raw, []byte(`"reactions"`)) {
			continue
		}
		into := map[string][]string{} // those to something that the message only refers to
		if name == "comment" || (name == "file" || name == "files") && !message.has("comment") {
			into = emojis
		}
		changed = message.rewrite(name, func(object fieldSet) bool { return remove(object, into) }) || changed
	}
	for _, user := range slices.Sorted(maps.Keys(emojis)) {
		if len(reactions) == reactorsMax {
			c.r.warn(line, fmt.Sprintf("more than %d users have reacted to the message; %s", reactorsMax, onlyCounted))
			break
		}
		if user == "" || len(user) > userBytesMax {
			c.r.warn(line, fmt.Sprintf("a reaction needs a user's id of 1 to %d bytes; %s", userBytesMax, onlyCounted))
		} else if value := c.joinEmojis(line, emojis[user]); value != "" {
			reactions = append(reactions, reaction{user, value})
		}
	}
	return reactions, changed
}

// onlyCounted ends the warnings about reactions that become no annotation.
const onlyCounted = "the others are only counted in the body"

// joinEmojis returns as many different emojis as an annotation holds.
func (c *chat) joinEmojis(line int, emojis []string) string {
	var kept []string
	room := reactionBytesMax + len(" ")
	for _, emoji := range emojis {
		switch {
		case slices.Contains(kept, emoji):
		case len(emoji) < room:
			kept, room = append(kept, emoji), room-len(emoji)-len(" ")
		default:
			c.r.warn(line, fmt.Sprintf("a user's reactions to one message may have %d bytes; %s", reactionBytesMax, onlyCounted))
		}
	}
	return strings.Join(kept, " ")
}

// objects returns the objects of an array, and none for a missing field or a null. ok is false for anything else.
func (s fieldSet) objects(name string) (list []fieldSet, ok bool) {
	var parts []json.RawMessage
	if !s[name].isAbsent() && json.Unmarshal(s[name].raw, &parts) != nil {
		return nil, false
	}
	for _, raw := range parts {
		if !bytes.HasPrefix(raw, []byte("{")) {
			return nil, false
		}
		list = append(list, fieldSet{"": {raw: raw}}.object(""))
	}
	return list, true
}

// isAbsent reports whether a field of an object is missing or null.
func (f field) isAbsent() bool { return f.raw == nil || string(f.raw) == "null" }
