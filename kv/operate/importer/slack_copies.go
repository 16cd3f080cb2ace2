package importer

import (
	"cmp"
	"maps"
	"slices"
	"strings"
)

// Slack copies a message or a file into the messages that refer to it: replies, shares, previews of links, pins and comments. The
// erasure of its author would not reach these records, so they keep only a reference (I8).

// reduceCopies replaces the copies among the fields of a sender's message, and reports whether there were any.
func (c *slackChat) reduceCopies(line int, fields fieldSet, sender string) (changed bool) {
	changed = fields.rewrite("root", reduceToReference) // the thread's first message, which the conversation has
	quotes := false
	for name := range fields {
		quotes = fields.rewrite(name, func(f fieldSet) bool { return isCopy(f, sender) && reduceToReference(f) }) || quotes
	}
	if quotes {
		c.r.warn(line, "the message quotes another user's message or file; it keeps only the reference, so that erasing that user leaves no copy")
	}
	return changed || quotes
}

// isCopy reports whether a nested object has content of a user who may not be the sender.
func isCopy(f fieldSet, sender string) bool {
	if author := cmp.Or(f.text("user"), f.text("author_id")); author != "" {
		onlyNamesUser := len(f) == 2 && f.has("ts") // as in "edited" and "replies"
		return author != sender && !onlyNamesUser
	}
	// Older exports have only the author's name.
	isTrue := func(name string) bool { return string(f[name].raw) == "true" }
	return isTrue("is_msg_unfurl") || isTrue("is_share") || f.has("author_subname") ||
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
