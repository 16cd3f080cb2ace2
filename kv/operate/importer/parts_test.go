package importer

import (
	"slices"
	"strings"
	"testing"
)

func TestExportInPartsLosesNoMessageSilently(t *testing.T) {
	const header = "from,ts,text\n"
	const ask, photo, key, thanks = "101,1700000000,open?\n", "102,1700000060,\n", "102,1700000060,under the pot\n", "101,1700000300,thanks\n"
	const later = "101,1700000200,looking\n"
	for name, c := range map[string]struct {
		before  []string
		file    string
		doubted []int // lines
	}{
		"the next part":                 {[]string{ask + photo}, photo + thanks, []int{2}},
		"a last part of one line":       {[]string{ask + photo}, photo, []int{2}},
		"the previous part":             {[]string{photo + thanks}, ask + photo, []int{3}},
		"the part between two others":   {[]string{ask + photo, thanks}, photo + later + thanks, []int{2, 4}},
		"a cut between different times": {[]string{ask}, photo + thanks, nil},
		"a repeated file":               {[]string{ask + photo}, ask + photo, nil},
		"a longer export":               {[]string{ask + photo}, ask + photo + thanks, nil},
	} {
		t.Run(name, func(t *testing.T) {
			im := newMembersCase(t)
			im.cfg.Conversation, im.cfg.MakeIDs, im.cfg.Continue = "c", true, true
			for _, part := range c.before {
				must(im.run(t.Context(), header+part))
			}
			var doubted []int
			for _, w := range must(im.run(t.Context(), header+c.file)).Warnings {
				if w.Text == seamWarning {
					doubted = w.Lines
				}
			}
			if !slices.Equal(doubted, c.doubted) {
				t.Errorf("the lines %v are doubted, want %v", doubted, c.doubted)
			}
		})
	}

	c := newMembersCase(t)
	c.cfg.Conversation, c.cfg.MakeIDs = "c", true
	first, second := "\ufeff"+header+ask+photo, "\ufeff"+header+key+photo+thanks
	c.expect(first, 2, 0, 0)
	for _, c.cfg.Continue = range []bool{false, true} {
		_, err := c.run(t.Context(), second)
		if kind, hint := explain(err); kind != Mismatch || !strings.Contains(hint, JoinHint) {
			t.Errorf("%v; %s", err, hint)
		}
	}
	c.expect(first+second, 3, 2, 0)
	c.expect(first+second, 0, 5, 0)

	// The second photo is skipped, and the message after it gets its id.
	c.cfg.Conversation, second = "d", header+photo+key
	c.expect(first, 2, 0, 0)
	c.expect(second, 1, 1, 0)
	_, err := c.run(t.Context(), first+second)
	if kind, hint := explain(err); kind != Mismatch || !strings.Contains(hint, "into a new conversation") {
		t.Errorf("%v; %s", err, hint)
	}
	c.cfg.Conversation = "e"
	c.expect(first+second, 4, 0, 0)
}

func TestPartsWithSeveralConversations(t *testing.T) {
	const header = "conversation,from,ts,text\n"
	const ask, photo, thanks = "x,101,1700000000,open?\n", "x,102,1700000060,\n", "x,101,1700000300,thanks\n"
	const old, older = "y,101,1600000060,old\n", "y,101,1600000000,older\n"
	for name, c := range map[string]struct {
		before, file string
		doubted      []int // lines
	}{
		"a cut between other conversations": {ask + photo, older + photo + thanks + old, []int{3}},
		"a cut in each conversation":        {ask + photo + older, photo + thanks + older + old, []int{2, 4}},
		"a cut beside a repetition":         {ask + photo + older + old, older + old + photo + thanks, []int{4}},
		"a repeated file":                   {ask + old, ask + old, nil},
		"a longer export":                   {ask + photo + old, ask + photo + thanks + old, nil},
	} {
		for _, sorted := range []bool{false, true} {
			im := newMembersCase(t)
			im.cfg.Conversation, im.cfg.MakeIDs, im.cfg.Continue, im.cfg.Sort = "", true, true, sorted
			must(im.run(t.Context(), header+c.before))
			var doubted []int
			for _, w := range must(im.run(t.Context(), header+c.file)).Warnings {
				if w.Text == seamWarning {
					doubted = w.Lines
				}
			}
			if !slices.Equal(doubted, c.doubted) {
				t.Errorf("%s, sorted %v: the lines %v are doubted, want %v", name, sorted, doubted, c.doubted)
			}
		}
	}
}

func TestExportsOfOtherPrograms(t *testing.T) {
	const discord = `{"id": "11", "timestamp": "2023-11-14T08:00:00Z", "content": "open?", "author": {"id": "101", "roles": {"first": 7}}}`
	const messenger = `{"participants": [], "messages": [{"sender_name": "ada", "timestamp_ms": 1699948860456, "content": "yes"}]}`
	for _, c := range []struct{ file, from, want string }{
		{`{"guild": {}, "messages": [` + discord + `]}`, "", "no export of Slack or Telegram"},
		{messenger, "", "no export of Slack or Telegram"},
		{"14/11/2023, 08:00 - ada: open?\n14/11/2023, 08:01 - kim: yes\n", "", "WhatsApp"},
		{"\u200e[11/14/23, 8:00:00\u202fAM] ada: well, yes, it is, open\n", "", "WhatsApp"},
		{discord, "author.id", `{"from":"101","ts":1699948800,"text":"open?"}`},
		{discord, "Author.roles.first", `{"from":"7",`},
		{strings.Replace(discord, `"id"`, `"author.id": "own", "id"`, 1), "author.id", `{"from":"own",`},
		{discord, "author.name", `no field "author.name"`},
		{discord, "content.id", `no field "content.id"`},
		{discord, "author", `field "from" is an object; name one of its fields with --map, such as author.id`},
	} {
		r := reader{tenant: "acme", conversation: "c", extra: ExtraDrop}
		if c.from != "" {
			r.columns = Columns{"from": c.from, "client_id": "id", "ts": "timestamp", "text": "content"}
		}
		if got := describe(r, c.file); !strings.Contains(got, c.want) {
			t.Errorf("%s with from=%s: %s", c.file, c.from, got)
		}
	}
}

func FuzzNestedFields(f *testing.F) {
	f.Add(`{"a": {"b": 1}}`, "a.b")
	f.Fuzz(func(t *testing.T, file, path string) {
		got := describe(reader{tenant: "acme", conversation: "c", extra: ExtraDrop, columns: Columns{"from": path}}, file)
		if again := describe(reader{tenant: "acme", conversation: "c", extra: ExtraDrop, columns: Columns{"from": path}}, file); got != again {
			t.Errorf("%s, then %s", got, again)
		}
	})
}
