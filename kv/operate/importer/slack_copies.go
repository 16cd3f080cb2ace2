package importer

import (
	"bytes"
	"cmp"
	"maps"
	"slices"
	"strings"
)

// Slack copies a message or a file into the messages that refer to it: replies, shares, previews of links, pins and comments. The
// erasure of its author would not reach these records, so they keep only a reference (I8).

// reduceCopies is chat.removeQuotes for Slack.
func reduceCopies(p *post) (changed bool) {
	reduce := func(f fieldSet) bool {
		if !isCopy(f, p.sender) {
			return false
		}
		if p.further.has("subtype") && f.has("id") { // Slack has worded the text, as in "commented on <LINK|TITLE>"
			p.text = withoutLabel(p.text, "/"+f.text("id")+"/")
		}
		return reduceToReference(f)
	}
	for name, f := range p.further {
		changed = mayHaveCopy(f.raw) && p.further.rewrite(name, reduce) || changed
	}
	return changed
}

// withoutLabel turns the first <LINK|LABEL> whose link has the given part into <LINK>.
func withoutLabel(text, part string) string {
	before, rest, _ := strings.Cut(text, part)
	link, after, closed := strings.Cut(rest, ">")
	if !closed {
		return text
	}
	link, _, _ = strings.Cut(link, "|")
	return before + part + link + ">" + after
}

// mayHaveCopy spares taking the blocks of each message apart. It looks for the names of the fields that make isCopy true, and for an
// escape that could hide one.
func mayHaveCopy(raw []byte) bool {
	return slices.ContainsFunc([]string{`"user"`, `"author_`, `"is_`, `"from_url"`, `\u00`}, func(mark string) bool {
		return bytes.Contains(raw, []byte(mark))
	})
}

// isCopy reports whether a nested object has content of a user who may not be the sender.
func isCopy(f fieldSet, sender string) bool {
	if author := cmp.Or(f.text("user"), f.text("author_id")); author != "" {
		onlyNamesUser := len(f) == 2 && f.has("ts") // as in "edited" and "replies"
		return author != sender && !onlyNamesUser
	}
	// Older exports have only the author's name. The preview of a tweet has one too, and names its service.
	isTrue := func(name string) bool { return string(f[name].raw) == "true" }
	return isTrue("is_msg_unfurl") || isTrue("is_share") || f.has("author_subname") && !f.has("service_name") ||
		strings.Contains(f.text("author_link"), "slack.com/team/") || strings.Contains(f.text("from_url"), "slack.com/archives/")
}

// reduceToReference keeps only the fields that locate a message or a file. It reports whether there were others.
func reduceToReference(f fieldSet) bool {
	before := len(f)
	maps.DeleteFunc(f, func(name string, _ field) bool {
		return !slices.Contains([]string{"id", "ts", "thread_ts", "channel_id", "from_url", "url_private"}, name)
	})
	return len(f) < before
}
