package importer

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/vipkv/vipkv/proto/input"
)

// telegramExport reads the result.json of Telegram Desktop: one chat, or an account with lists of chats.
type telegramExport struct {
	r                *reader
	owner, ownerName string // the account's user, if the export names it
}

func (r *reader) readTelegram() error {
	if err := r.needTenant("a Telegram export"); err != nil {
		return err
	}
	r.in = bufio.NewReaderSize(&hexEscapes{in: r.in}, bufferBytes)
	x, single := &telegramExport{r: r}, fieldSet{}
	err := r.eachField(func(name string) error {
		switch name {
		case "personal_information":
			return x.readOwner()
		case "chats", "left_chats":
			return x.readChats(name)
		}
		return x.readChatField("", single, name)
	})
	if err != nil {
		return err
	}
	return r.expectEnd()
}

func (x *telegramExport) readOwner() error {
	f, err := x.r.nextField()
	about := fieldSet{"": f}.object("")
	x.owner = telegramUser(about.text("user_id"))
	x.ownerName = strings.TrimSpace(about.text("first_name") + " " + about.text("last_name"))
	return err
}

// readChats reads one of an account's lists.
func (x *telegramExport) readChats(list string) error {
	r := x.r
	if r.conversation != "" {
		return &Error{Invalid, "this is the export of a whole Telegram account, whose chats have names", "leave out --conversation"}
	}
	return r.eachField(func(name string) error {
		if name != "list" {
			return r.skipValue()
		}
		return r.eachPart('[', ']', func() error {
			about := fieldSet{}
			return r.eachField(func(name string) error { return x.readChatField(list, about, name) })
		})
	})
}

// telegramName returns the name of a chat's conversation, or "" if about lacks what that needs. The id is a part of it
// wherever two chats may have one name: in an account's list, with one other user, and without a name of its own.
func telegramName(about fieldSet, inList bool) string {
	name, id := about.text("name"), about.text("id")
	if name != "" && !inList && !isPersonal(about) {
		return name
	}
	// The name is null for a deleted account, and missing for these types.
	if about["name"].raw != nil || slices.Contains([]string{"saved_messages", "replies", "verification_codes"}, about.text("type")) {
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

// readChatField reads the value of a chat's field. list names the account's list that has the chat, if any. about collects the
// fields that precede the messages.
func (x *telegramExport) readChatField(list string, about fieldSet, field string) (err error) {
	r, line := x.r, x.r.line
	switch field {
	case "name", "type", "id":
		about[field], err = r.nextField()
		return err
	case "messages":
	default:
		return r.skipValue()
	}
	name := cmp.Or(r.conversation, telegramName(about, list != ""))
	if name == "" {
		return r.malformed(line, `the chat's "name" and "id" must precede its messages; for a single chat, give --conversation`)
	}
	c := &telegramChat{chat: r.newChat(name), byName: make(map[string][]string)}
	c.convert = c.convertEntries
	if list == "chats" {
		c.saw(line, x.owner, x.ownerName)
	}
	if isPersonal(about) {
		c.saw(line, telegramUser(about.text("id")), about.text("name"))
	}
	if err := r.eachObject(c.take); err != nil {
		return err
	}
	if err := c.release(0); err != nil {
		return err
	}
	if list == "left_chats" { // a large group has no message about a user who leaves
		delete(c.members, x.owner)
	}
	return c.end(line)
}

// telegramUser returns the id of a sender as newer exports write it, such as user123 or channel456. Older ones have a number.
func telegramUser(id string) string {
	if _, err := strconv.ParseUint(id, 10, 64); err == nil {
		return "user" + id
	}
	return id
}

// telegramChat reads the messages of one chat. An export lists no members, so they are the users who have written or
// acted, and were not removed afterwards.
type telegramChat struct {
	*chat
	byName map[string][]string // the users who have had a name; service messages name users only so
	named  int                 // the number of users in byName
}

// take receives an object of the chat's messages.
func (c *telegramChat) take(line int, raw []byte) error {
	f, err := c.r.fieldSet(line, raw)
	if err != nil {
		return err
	}
	if f.text("type") == "unsupported" {
		c.r.warn(line, "Telegram has exported neither time nor content of a message, which is left out")
		return nil
	}
	at, err := telegramTime(f, c.r.zone)
	if err != nil {
		return c.r.malformed(line, "%v", err)
	}
	return c.add(line, raw, at.UnixMicro(), 0)
}

// telegramTime returns the time of a message. Older exports have it only in the zone of the machine that made them.
func telegramTime(f fieldSet, zone *time.Location) (time.Time, error) {
	if raw := f["date_unixtime"].raw; raw != nil {
		seconds, err := strconv.ParseUint(f.text("date_unixtime"), 10, 36)
		if err != nil {
			return time.Time{}, fmt.Errorf(`field "date_unixtime" is %.40s, not seconds since 1970`, raw)
		}
		return time.Unix(int64(seconds), 0), nil
	}
	at, err := input.ParseTimeIn(fmt.Sprintf("%.80s", f.text("date")), zone)
	if errors.Is(err, input.ErrNoZone) {
		return at, fmt.Errorf(`field "date": %q has no time zone; give that of the exporting machine with --time-zone`, f.text("date"))
	} else if err != nil {
		return at, fmt.Errorf(`field "date": %w`, err)
	}
	return at, nil
}

func (c *telegramChat) convertEntries(sameTime []*entry) error {
	for _, e := range sameTime {
		if err := c.r.tolerate(c.passMessage(e)); err != nil {
			return err
		}
	}
	return nil
}

func (c *telegramChat) passMessage(e *entry) error {
	f, err := c.fieldsOf(e)
	if err != nil {
		return err
	}
	name := cmp.Or(f.text("from"), f.text("actor"))
	p := post{id: f.text("id"), sender: telegramUser(cmp.Or(f.text("from_id"), f.text("actor_id")))}
	if p.from = cmp.Or(name, p.sender); p.id == "" {
		return c.r.malformed(e.line, `field "id" is missing, or not a whole number`)
	}
	formatted := false
	if p.text, formatted, err = telegramText(f["text"]); err != nil {
		return c.r.malformed(e.line, `field "text" %v`, err)
	}
	if !formatted {
		delete(f, "text_entities") // it only repeats the text
	} else if f["text_entities"].raw == nil {
		f["text_entities"] = f["text"]
	}
	if f.text("type") == "message" {
		delete(f, "type")
	}
	c.saw(e.line, p.sender, name)
	c.follow(f)
	p.further = f.without("id", "date", "date_unixtime", "from_id", "actor", "actor_id")
	return c.pass(e, p)
}

// telegramText joins a text that is a list of strings and formatted parts.
func telegramText(f field) (text string, formatted bool, err error) {
	if string(f.raw) == "null" {
		return "", false, nil
	} else if !bytes.HasPrefix(f.raw, []byte("[")) {
		text, err = f.string()
		return text, false, err
	}
	var parts []json.RawMessage
	var b strings.Builder
	err = json.Unmarshal(f.raw, &parts)
	for _, raw := range parts {
		var part struct{ Text string }
		if raw[0] == '{' {
			err, formatted = cmp.Or(err, json.Unmarshal(raw, &part)), true
		} else {
			err = cmp.Or(err, json.Unmarshal(raw, &part.Text))
		}
		b.WriteString(part.Text)
	}
	if err != nil {
		return "", false, errors.New(`must be a string, or a list of strings and objects with a "text"`)
	}
	return b.String(), formatted, nil
}

// saw makes a sender a member, unless that is a channel or a group.
func (c *telegramChat) saw(line int, user, name string) {
	if !strings.HasPrefix(user, "user") || len(user) > userBytesMax {
		return
	}
	c.join(line, user, name)
	if name = shortName(name); c.named < 2*membersMax && !slices.Contains(c.byName[name], user) {
		c.byName[name], c.named = append(c.byName[name], user), c.named+1
	}
}

// follow applies a service message that removes members. It has only their names, which may be those of several users. So
// that nobody keeps access by mistake, all of these lose it until they write again, and an invitation restores none.
func (c *telegramChat) follow(f fieldSet) {
	if f.text("action") != "remove_members" {
		return
	}
	names, _ := f.texts("members")
	for _, name := range names {
		for _, user := range c.byName[shortName(name)] {
			delete(c.members, user)
		}
	}
}
