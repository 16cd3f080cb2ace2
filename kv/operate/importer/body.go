package importer

import (
	"bytes"
	"encoding/json"
	"maps"
	"slices"
	"strings"
)

// This file makes the body of a message of Slack or Telegram (I8, I9).

const (
	emptyWarning = "the message has no text, and is imported empty"
	quoteWarning = "the message quotes or forwards another user's message or file; it keeps only the reference, " +
		"so that erasing that user leaves no copy; --keep-quotes stores it whole"
	// depthMax bounds the nesting of a message, because each level is parsed again. Real messages have about 15 levels.
	depthMax = 64
)

// contentFields returns the fields that are the content of a message without a text.
func contentFields() []string {
	return []string{"files", "file", "attachments", "blocks", "room", "photo", "action", "poll", "todo_list", "game_title",
		"contact_information", "location_information", "invoice_information", "giveaway_information"}
}

// setBody sets the body of a message, its reactions, and the bodies that earlier imports may have stored for it.
func (c *chat) setBody(m *message, p post) (err error) {
	ts, asExported, own := m.sentMs/1000, maps.Clone(p.further).without("from", "ts", "text"), p
	own.text, own.further = p.text+p.richText, maps.Clone(asExported)
	changed := own.further.rewrite("root", reduceToReference) // the first message of a Slack thread, which the conversation has
	quotes := !c.r.keepQuotes && c.removeQuotes(&own)
	text, fields := own.text, own.further
	if c.r.extra == ExtraDrop {
		clear(asExported)
		clear(fields)
		changed, quotes = false, text != p.text+p.richText
	}
	if changed = changed || quotes || text != p.text; quotes {
		c.r.warn(m.line, quoteWarning)
	}
	// Errors are ignored where they only mean that no stream can hold that body.
	if !p.verbatimTime.IsZero() && p.verbatimTime.Unix() != ts {
		m.verbatimMs = p.verbatimTime.UnixMilli()
		m.verbatim, _ = encodeBody(p.from, p.verbatimTime.Unix(), p.text, asExported.values())
	}
	withReactors, hasReactors := maps.Clone(fields), false
	m.reactions, hasReactors = c.takeReactions(m.line, fields)
	if m.body, err = encodeBody(p.from, ts, text, fields.values()); err != nil {
		return err
	}
	if hasReactors {
		if m.withReactors, err = encodeBody(p.from, ts, text, withReactors.values()); err != nil {
			return err
		}
		m.outdated = append(m.outdated, digestOf(m.withReactors))
	}
	if changed || hasReactors {
		anonymous := maps.Clone(asExported) // only in its own field "reactions"
		c.removeReactors(anonymous, map[string][]string{})
		for _, former := range []fieldSet{asExported, anonymous} {
			if body, err := encodeBody(p.from, ts, p.text, former.values()); err == nil {
				m.outdated = append(m.outdated, digestOf(body))
			}
		}
	}
	if text == "" && !quotes && !slices.ContainsFunc(contentFields(), fields.has) {
		c.r.warn(m.line, emptyWarning)
	}
	return nil
}

// has reports whether a field is there, and not empty.
func (s fieldSet) has(name string) bool {
	return !s[name].isAbsent() && len(bytes.Trim(s[name].raw, `[]{}"`+space)) > 0
}

// values returns the fields as parts of a body.
func (s fieldSet) values() map[string]any {
	values := make(map[string]any, len(s))
	for name, f := range s {
		values[name] = f.value()
	}
	return values
}

// fieldOf encodes a list or a map whose elements are valid JSON.
func fieldOf(value any) field {
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	_ = e.Encode(value) // see above
	return field{raw: bytes.TrimSpace(b.Bytes())}
}

// elements returns the elements of an array, and none for anything else.
func (f field) elements() []field {
	if !bytes.HasPrefix(f.raw, []byte("[")) {
		return nil
	}
	return splitArray(f.raw)
}

// rewrite calls edit with each object in a field, the outer ones first. edit reports whether it has changed the object, and
// rewrite whether any has changed. The others keep their bytes (I3).
func (s fieldSet) rewrite(name string, edit func(object fieldSet) bool) (changed bool) {
	if object := s.object(name); len(object) > 0 {
		changed = edit(object)
		for inner := range object {
			changed = object.rewrite(inner, edit) || changed
		}
		if changed {
			s[name] = fieldOf(object.values())
		}
		return changed
	}
	var list []json.RawMessage
	for _, element := range s[name].elements() {
		holder := fieldSet{"": element}
		changed = holder.rewrite("", edit) || changed
		list = append(list, holder[""].raw)
	}
	if changed {
		s[name] = fieldOf(list)
	}
	return changed
}

// tooDeep reports whether valid JSON has more than depthMax levels.
func tooDeep(raw []byte) bool {
	depth, inString := 0, false
	for i := 0; i < len(raw) && depth <= depthMax; i++ {
		switch c := raw[i]; {
		case c == '\\':
			i++
		case c == '"':
			inString = !inString
		case inString:
		case c == '{' || c == '[':
			depth++
		case c == '}' || c == ']':
			depth--
		}
	}
	return depth > depthMax
}

// richText returns the words of Telegram's rich message: a tree of blocks, whose leaves are strings in fields named "text". It
// does not depend on the types of the blocks. inline is true within such a field, whose parts share a line.
func richText(f field, inline bool) string {
	if f.isText() {
		return f.text
	}
	parts, separator := f.elements(), "\n"
	if f.raw[0] == '{' {
		parts = splitObject(f.raw)
	}
	if inline {
		separator = ""
	}
	var texts []string
	for _, part := range parts {
		hasWords := part.name == "text" || part.name == "title" || part.name == "" && inline
		if part.isText() && !hasWords {
			continue
		}
		if text := richText(part, inline || hasWords); text != "" {
			texts = append(texts, text)
		}
	}
	return strings.Join(texts, separator)
}
