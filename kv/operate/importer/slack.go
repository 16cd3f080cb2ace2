package importer

import (
	"bytes"
	"cmp"
	"slices"
	"strconv"
	"strings"
)

// slackChat reads the messages of one Slack conversation. A message is identified by its ts, which is also its time.
//
// An export may have a log of edits and deletions, whose entries look like messages. They get the time of the message that
// they change, so that they meet it when the entries are sorted.
type slackChat struct {
	*chat
	names  map[string]string // of the workspace's users; may be nil
	listed bool              // the export lists the members; otherwise they follow from the messages
}

func (r *reader) newSlackChat(name string, names map[string]string) *slackChat {
	c := &slackChat{chat: r.newChat(name), names: names}
	c.convert, c.readReaction, c.removeQuotes = c.convertEntries, slackReaction, reduceCopies
	return c
}

// readSlackDay reads a single file of messages.
func (r *reader) readSlackDay() error {
	if err := r.needTenant("a file of a Slack export"); err != nil {
		return err
	}
	if r.conversation == "" {
		return &Error{Invalid, "this is one day of a Slack export, which names no conversation",
			"give --conversation NAME, or give the export's ZIP archive or folder with --file"}
	}
	c := r.newSlackChat(r.conversation, nil)
	if err := r.readJSON(c.take); err != nil {
		return err
	}
	return c.end(1)
}

// slackTime reads a ts, such as "1700000000.000200". It returns microseconds since 1970, and the text.
func slackTime(f field) (micros int64, ts string, ok bool) {
	if ts = f.text; !f.isText() {
		ts = string(f.raw)
	}
	seconds, fraction, _ := strings.Cut(ts, ".")
	if len(seconds) == 0 || len(seconds) > 11 || len(fraction) > 6 {
		return 0, ts, false
	}
	n, err := strconv.ParseUint(seconds+(fraction + "000000")[:6], 10, 63)
	return int64(n), ts, err == nil
}

// logged returns the ts of the message that an entry of the log changes. ok is false for a message.
func logged(f fieldSet) (ts field, ok bool) {
	if subtype := f.text("subtype"); subtype != "message_changed" && subtype != "message_deleted" {
		return field{}, false
	}
	for _, ts := range []field{f["original_ts"], f["deleted_ts"], f.object("message")["ts"], f.object("original")["ts"]} {
		if ts.raw != nil {
			return ts, true
		}
	}
	return f["ts"], true
}

// take receives an object of a file.
func (c *slackChat) take(line int, raw []byte) error {
	f, err := c.r.fieldSet(line, raw)
	if err != nil {
		return err
	}
	own, ts, ok := slackTime(f["ts"])
	target, inLog := logged(f)
	micros := own
	if ok && inLog {
		micros, ts, ok = slackTime(target)
	}
	switch {
	case !ok:
		return c.r.malformed(line, `field "ts" is %.40q; a message of Slack has one such as "1700000000.000200"`, ts)
	case !inLog:
		if !c.listed {
			c.meet(f.text("user"))
		}
		return c.add(line, raw, micros, 0)
	case micros <= c.passed:
		c.r.warn(line, "an edit or a deletion lies too far after its message, and is not applied")
		return nil
	}
	return c.add(line, raw, micros, max(own, 1))
}

// convertEntries passes on a message in its newest form. The entries have its ts: first the message, then its log.
func (c *slackChat) convertEntries(sameTime []*entry) error {
	var first *entry
	var m fieldSet // nil: there is none
	fromEdit, broadcast := false, false
	for _, e := range sameTime {
		f, err := c.fieldsOf(e)
		if err != nil {
			return err
		}
		target, inLog := logged(f)
		newer := f
		if nested := f.object("message"); inLog && len(nested) > 0 {
			newer = nested
		}
		broadcast = broadcast || newer.text("subtype") == "thread_broadcast"
		switch {
		case !inLog && m == nil:
			first, m = e, f
		case !inLog: // a reply that was also sent to the channel may be there twice
			if f.text("user") != m.text("user") || f.text("text") != m.text("text") {
				if err := c.r.tolerate(c.r.malformed(e.line, "another message has the same ts, at line %d", first.line)); err != nil {
					return err
				}
			}
		case f.text("subtype") == "message_deleted":
			c.r.warn(e.line, "a message was deleted, and is left out; if it was imported before, its record stays")
			return nil
		case m == nil: // the export has only the edit
			first, m = e, newer.without("subtype", "hidden", "original_ts", "original", "previous", "previous_message")
			m["ts"], fromEdit = target, true
		case e.rank < editedAt(m): // a message has its newest text, also if the export ends before that edit
		case newer["text"].raw != nil && newer.text("text") != m.text("text"):
			m.without("blocks")["text"] = newer["text"] // the blocks have the former text
		}
	}
	if m == nil {
		return nil
	}
	c.r.file = first.file
	return c.r.tolerate(c.passMessage(first, m, fromEdit, broadcast))
}

// editedAt returns the whole second of a message's last edit, in microseconds since 1970. It is 0 without an edit.
func editedAt(m fieldSet) int64 {
	micros, _, _ := slackTime(m.object("edited")["ts"])
	return micros - micros%1e6
}

func (c *slackChat) passMessage(e *entry, f fieldSet, fromEdit, broadcast bool) (err error) {
	p := post{sender: cmp.Or(f.text("user"), f.object("comment").text("user")), fromEdit: fromEdit}
	_, p.id, _ = slackTime(f["ts"])
	if _, root, ok := slackTime(f["thread_ts"]); ok && root != p.id {
		p.thread = thread{root: strings.Clone(root), broadcast: broadcast}
	} else {
		p.thread.isRoot = ok || f.has("reply_count")
	}
	if p.from = cmp.Or(p.sender, f.text("username"), f.text("bot_id")); string(f["text"].raw) != "null" {
		if p.text, err = f["text"].string(); err != nil {
			return c.r.malformed(e.line, `field "text" %v`, err)
		}
	}
	if subtype := f.text("subtype"); !c.listed && (subtype == "channel_leave" || subtype == "group_leave") {
		delete(c.members, p.sender)
		noteDeparture(c.left.users, p.sender)
	} else if !c.listed && p.sender != "USLACKBOT" {
		profile := f.object("user_profile")
		c.join(e.line, p.sender, cmp.Or(c.names[p.sender], profile.text("real_name"), profile.text("display_name")))
	}
	hasToken := func(field string) bool { return bytes.Contains(f[field].raw, []byte("t=xox")) }
	if c.r.extra != ExtraDrop && slices.ContainsFunc([]string{"files", "file", "attachments", "item"}, hasToken) {
		c.r.warn(e.line, "the links to files contain a token of the export, which all members can read; revoke it in Slack")
	}
	p.further = f.without("type", "user", "user_profile", "team", "user_team", "source_team")
	return c.pass(e, p)
}
