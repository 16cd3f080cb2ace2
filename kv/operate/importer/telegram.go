package importer

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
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
	hasChats         bool   // a chat was read
}

func (r *reader) readTelegram() error {
	if err := r.needTenant("a Telegram export"); err != nil {
		return err
	}
	r.in = bufio.NewReaderSize(&hexEscapes{in: r.in}, bufferBytes)
	x := &telegramExport{r: r}
	single := x.newChat("")
	err := r.eachField(func(name string) error {
		switch name {
		case "personal_information":
			return x.readOwner()
		case "chats", "left_chats":
			return x.readChats(name)
		}
		return single.readField(name)
	})
	if err == nil {
		err = single.finish()
	}
	if err != nil {
		return err
	}
	return r.expectEnd()
}

func (x *telegramExport) readOwner() error {
	if x.hasChats {
		x.r.warn(x.r.line, "the account's owner is named after the chats, and becomes a member only of those in which they wrote")
	}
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
			c := x.newChat(list)
			if err := r.eachField(c.readField); err != nil {
				return err
			}
			return c.finish()
		})
	})
}

// telegramChat reads the messages of one chat. An export lists no members, so they are the users who have written,
// acted or reacted, and were not removed afterwards.
type telegramChat struct {
	*chat
	export *telegramExport
	list   string   // the account's list that has the chat, if any
	about  fieldSet // its name, type and id
	line   int      // on which its messages begin; 0: there were none so far

	previous time.Time // of the latest message in the file
	old      bool      // its id may be shifted; see telegramSender

	byName map[string][]string // the users who have had a name; service messages name users only so
	named  int                 // the number of users in byName
}

func (x *telegramExport) newChat(list string) *telegramChat {
	c := &telegramChat{chat: x.r.newChat(""), export: x, list: list, about: fieldSet{}, byName: make(map[string][]string)}
	c.convert, c.readReaction, c.removeQuotes = c.convertEntries, telegramReaction, reduceForward
	return c
}

// readField reads the value of a chat's field.
func (c *telegramChat) readField(field string) (err error) {
	switch field {
	case "name", "type", "id":
		c.about[field], err = c.r.nextField()
		return err
	case "messages":
		c.line, c.export.hasChats = c.r.line, true
		return c.r.eachObject(c.take)
	}
	return c.r.skipValue()
}

// finish passes on the rest of the chat, after all its fields.
func (c *telegramChat) finish() error {
	if c.line == 0 {
		return nil
	}
	if err := c.identify(); err != nil {
		return err
	}
	if err := c.release(0); err != nil {
		return err
	}
	if c.list == "left_chats" { // a large group has no message about a user who leaves
		delete(c.members, c.export.owner)
		noteDeparture(c.left.users, c.export.owner)
	}
	return c.end(c.line)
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
	foreign := f["ts"].raw != nil || c.list == "" && c.about["type"].raw == nil && c.previous.IsZero()
	if foreign && f["date"].raw == nil && f["date_unixtime"].raw == nil {
		c.r.problemsMax = 0 // each further message would be bad too
		return &Error{Malformed, place(c.r.file, line) + `: this is no export of Slack or Telegram, but an object with a list of "messages"`,
			"import the list itself: jq .messages FILE | vipkv import --file - --tenant NAME --conversation NAME; " +
				"--map names its fields, such as --map from=author.id,client_id=id,ts=timestamp,text=content"}
	}
	at, err := telegramTime(f, c.r.zone)
	if err != nil {
		return c.r.malformed(line, "%v", err)
	}
	if f["date_unixtime"].raw == nil {
		at = nextReading(at, c.previous)
	}
	sender, old := telegramSender(f)
	if strings.HasPrefix(sender, "user") {
		c.meet(sender)
	}
	c.previous, c.old = at, c.old || old
	return c.add(line, raw, at.UnixMicro(), 0)
}

// nextReading chooses between the two readings that a local time has when the clocks go back. It returns the earlier one,
// unless that lies before the previous message. Any other time is returned as it is.
func nextReading(at, previous time.Time) time.Time {
	const disorderMax = time.Minute // of messages that follow each other in the file
	_, before := at.Add(-12 * time.Hour).Zone()
	_, after := at.Add(12 * time.Hour).Zone()
	back := time.Duration(before-after) * time.Second
	if back <= 0 {
		return at
	}
	for _, reading := range []time.Time{at.Add(-back), at, at.Add(back)} {
		if reading.Format(time.DateTime) == at.Format(time.DateTime) && previous.Sub(reading) <= disorderMax {
			return reading
		}
	}
	return at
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
	if err := c.identify(); err != nil {
		return err
	}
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
	p := post{id: f.text("id"), from: cmp.Or(name, telegramUser(writtenSender(f)))}
	p.verbatimTime, _ = telegramTime(f, c.r.zone) // take has checked it
	if p.sender, _ = telegramSender(f); p.id == "" {
		return c.r.malformed(e.line, `field "id" is missing, or not a whole number`)
	}
	formatted := false
	if p.text, formatted, err = telegramText(f["text"]); err != nil {
		return c.r.malformed(e.line, `field "text" %v`, err)
	}
	if p.text == "" {
		p.richText = richText(f["rich_message"], false)
	}
	if string(f.object("rich_message")["part"].raw) == "true" {
		c.r.warn(e.line, "Telegram has exported only a part of the rich message")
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
	c.sawReactors(e.line, f)
	c.follow(f)
	p.further = f.without("id", "date", "date_unixtime", "from_id", "actor", "actor_id")
	return c.pass(e, p)
}

// reduceForward is chat.removeQuotes for Telegram, whose replies have only an id, but whose forwards repeat a whole message.
// Older exports and hidden accounts give only the author's name, which does not tell a user from a channel.
func reduceForward(p *post) bool {
	f := p.further
	if author := telegramUser(f.text("forwarded_from_id")); author != "" {
		if author == p.sender || !strings.HasPrefix(author, "user") {
			return false
		}
	} else if f["forwarded_from"].raw == nil || p.from != "" && f.text("forwarded_from") == p.from {
		return false
	}
	maps.DeleteFunc(f, func(name string, _ field) bool {
		return !slices.Contains([]string{"forwarded_from_id", "reply_to_message_id", "reactions", "photo", "file"}, name)
	})
	p.text, f["forwarded_from"] = "", fieldOf(nil) // as Telegram writes it for a deleted account
	return true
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

// sawReactors makes members of the users who have reacted to a message. A reaction counts at the time of its message, so any later
// removal ends the membership. The built-in chats belong to the account's owner alone.
func (c *telegramChat) sawReactors(line int, message fieldSet) {
	if isBuiltIn(c.about) {
		return
	}
	reactions, _ := message.objects("reactions") // takeReactions warns of another form
	for _, f := range reactions {
		recent, _ := f.objects("recent")
		for _, who := range recent {
			c.saw(line, telegramUser(who.text("from_id")), who.text("from"))
		}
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
		noteDeparture(c.left.names, shortName(name))
		for _, user := range c.byName[shortName(name)] {
			delete(c.members, user)
			noteDeparture(c.left.users, user)
		}
	}
}
