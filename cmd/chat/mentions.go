package main

import (
	"context"
	"maps"
	"regexp"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/vipkv/vipkv/kv/client"
)

// A send names the members whom it notifies. The cluster keeps their unread mentions and replies in their private states,
// beside the mute, and ends each when it is read or recalled.

// notifiedMax is how many members a send can name in each of its lists.
const notifiedMax = 50

// mentionSign matches an "@" that is not part of a word or an address.
var mentionSign = regexp.MustCompile(`(^|[^\pL\pM\pN/])@`)

// alert is a client.Notice as the page gets it. The chat uses the word "notice" for lines such as "Ada left."
type alert struct {
	Seq     uint64 `json:"seq"`
	Root    uint64 `json:"root"`
	Mention bool   `json:"mention"`
}

// mentionsIn returns those of the names that follow an "@" in a text, in whatever case. A name may have spaces, so only the
// longest one counts.
func mentionsIn(text string, names ...string) []string {
	found := map[string]bool{}
	for _, sign := range mentionSign.FindAllStringIndex(text, -1) {
		rest := text[sign[1]:]
		var best []string
		for _, name := range names {
			if len(name) > len(rest) || !strings.EqualFold(rest[:len(name)], name) {
				continue
			}
			if next, _ := utf8.DecodeRuneInString(rest[len(name):]); unicode.IsLetter(next) || unicode.IsNumber(next) {
				continue
			}
			if len(best) == 0 || len(name) > len(best[0]) {
				best = []string{name}
			} else if len(name) == len(best[0]) {
				best = append(best, name)
			}
		}
		for _, name := range best {
			found[name] = true
		}
	}
	return slices.Sorted(maps.Keys(found))
}

// mentioned returns the members of a room whom a text mentions.
func (r rooms) mentioned(ctx context.Context, user, room, text string) ([]string, error) {
	if !mentionSign.MatchString(text) {
		return nil, nil
	}
	members, err := r.members(ctx, user, room)
	names := mentionsIn(text, slices.Collect(maps.Keys(members))...)
	if len(names) > notifiedMax {
		return nil, refusal("A message can mention at most 50 people.")
	}
	return names, err
}

// mute sets whether a room counts towards a user's badge. Its mentions count either way.
func (r rooms) mute(ctx context.Context, user, room string, on bool) error {
	_, err := r.c.SetState(ctx, room, user, client.StateChange{Muted: &on})
	return err
}
