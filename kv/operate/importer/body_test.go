package importer

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/version"
)

// gardenCase imports into the conversation garden.
func gardenCase(t *testing.T) *importCase {
	c := newExportCase(t)
	c.cfg.Conversation = "garden"
	return c
}

func testdata(name string) string { return string(must(os.ReadFile("testdata/" + name + ".json"))) }

func oneFile(content string) files { return files{"export.json": content} }

// bodies returns all bodies of the conversation garden.
func (c *importCase) bodies() (all string) {
	for _, r := range must(c.client("acme").Latest(c.t.Context(), "garden", 100)) {
		all += string(r.Body)
	}
	return all
}

func describeExport(extra Extra, file string) string {
	return describeChat(reader{conversation: "garden", extra: extra}, func(r *reader) error { return r.read(strings.NewReader(file)) })
}

func TestErasureLeavesNoCopyInAReplyToTheChannel(t *testing.T) {
	for _, cluster := range []version.Version{version.Annotations - 1, version.Newest} {
		c := gardenCase(t)
		c.cfg.clusterVersion = uint32(cluster)
		c.load(oneFile(strings.Replace(testdata("slack-reply-sent-to-channel"), `"root"`, `"reactions":[{"name":"a","users":["U02"]}],"root"`, 1)), "")
		must(c.client("acme").EraseUser(t.Context(), "U01", client.EraseOptions{}))
		if got := c.bodies(); strings.Contains(got, "shed") || strings.Contains(got, "U01") || !strings.Contains(got, "found it") ||
			!strings.HasSuffix(got, `"thread_ts":"1700000000.000100"}`) {
			t.Error(got)
		}
	}
}

func TestNestedCopiesBecomeReferences(t *testing.T) {
	for fields, want := range map[string]string{ // "": it stays
		`"attachments":[{"author_id":"U2","ts":"1.2","channel_id":"C1","text":"x","message_blocks":[{}]}]`: `"attachments":[{"channel_id":"C1","ts":"1.2"}]`,
		`"attachments":[{"title":"<a>","id":1},{"is_msg_unfurl":true,"fallback":"x","id":2}]`:              `"attachments":[{"title":"<a>","id":1},{"id":2}]`,
		`"attachments":[{"author_subname":"kim","text":"x","ts":"1.2"}]`:                                   `"attachments":[{"ts":"1.2"}]`,
		`"attachments":[{"author_link":"https:\/\/a.slack.com\/team\/kim","text":"x"}]`:                    `"attachments":[{}]`,
		`"attachments":[{"author_id":"U1","text":"own","files":[{"user":"U2","preview":"x"}]}]`:            `"attachments":[{"author_id":"U1","files":[{}],"text":"own"}]`,
		`"file":{"id":"F1","user":"U2","preview":"x","initial_comment":{"comment":"x"}}`:                   `"file":{"id":"F1"}`,
		`"item":{"message":{"user":"U2","ts":"1.2","text":"x"}}`:                                           `"item":{"message":{"ts":"1.2"}}`,
		`"future":[[{"user":"U2","words":"x"}]]`:                                                           `"future":[[{}]]`,
		`"files":[{"user":"U1","preview":"own"}]`:                                                          "",
		`"attachments":[{"service_name":"twitter","author_subname":"@a","text":"a tweet"}]`:                "",
		`"replies":[{"user":"U2","ts":"1.2"}]`:                                                             "",
		`"attachments":[{"from_url":"https://example.com","author_name":"A","text":"a page"}]`:             "",
	} {
		got := describeExport(ExtraKeep, `[{"type":"message","user":"U1","ts":"1700000000.000000","text":"see",`+fields+`}]`)
		if strings.Contains(got, "keeps only the reference") != (want != "") {
			t.Errorf("the warnings are wrong: %s", got)
		}
		if want == "" {
			want = fields
		}
		if !strings.Contains(got, `"text":"see",`+want+"}\n") {
			t.Errorf("%s\nwant %s", got, want)
		}
	}
}

func TestTextHasNoWordsOfAnotherUser(t *testing.T) {
	forward := func(fields string) string {
		return chatOf("g", "private_group", 5, `{"id":1,"date_unixtime":"1700000000","from":"Ada","from_id":"user1",`+fields+`}`)
	}
	for file, stays := range map[string]bool{
		forward(`"forwarded_from":"Ada","forwarded_from_id":"user2","text":[{"type":"bold","text":"tulips"}]`): false,
		forward(`"forwarded_from":"Kim","text":"tulips","poll":{"question":"tulips"}`):                         false,
		forward(`"forwarded_from":null,"rich_message":{"blocks":[{"text":"tulips"}]}`):                         false,
		forward(`"forwarded_from":"Ada","text":"tulips"`):                                                      true,
		forward(`"forwarded_from":"A.","forwarded_from_id":"user1","text":"tulips"`):                           true,
		forward(`"forwarded_from":"News","forwarded_from_id":"channel2","text":"tulips"`):                      true,
		`[{"type":"message","subtype":"file_comment","ts":"1700000000.000000","comment":{"user":"U1"},"file":{"id":"F1","user":"U2","title":"tulips"},
			"text":"<@U1> commented on <https://a.slack.com/files/U2/F1/a.jpg|tulips>: nice"}]`: false,
	} {
		for _, extra := range []Extra{ExtraKeep, ExtraDrop} {
			for _, keep := range []bool{false, true} {
				got := describeChat(reader{conversation: "garden", extra: extra, keepQuotes: keep},
					func(r *reader) error { return r.read(strings.NewReader(file)) })
				if want := stays || keep; strings.Contains(got, "tulips") != want || strings.Contains(got, quoteWarning) == want ||
					strings.Contains(got, ">: nice") != strings.Contains(file, ">: nice") {
					t.Errorf("%s, extra %v, keep %v:\n%s", file, extra, keep, got)
				}
			}
		}
	}
}

func TestReactionToAFileIsAnAnnotation(t *testing.T) {
	c := gardenCase(t)
	c.load(oneFile(testdata("slack-reaction-to-file")), "[]")
	c.load(oneFile(`[{"type":"message","ts":"1480000001.000000","text":"a comment","comment":{"user":"U01","reactions":[{"name":"a","users":["U03"]}]},
		"file":{"user":"U01","reactions":[{"name":"+1","users":["U02"]}]}}]`), "[]")
	if c.expectAnnotations("garden", "", "1 U02 :+1:", "2 U03 :a:"); strings.Contains(c.bodies(), "users") {
		t.Error(c.bodies())
	}
}

func TestTextsAndTheirWarnings(t *testing.T) {
	telegram := func(fields string) string {
		return chatOf("g", "private_group", 5, `{"id":1,"date_unixtime":"1700000000","from_id":"user1",`+fields+`}`)
	}
	const slack = `[{"type":"message","user":"U1","ts":"1700000000.000000",%s}]`
	for _, tc := range []struct {
		file  string
		extra Extra
		want  string
	}{
		{testdata("telegram-rich-message"), ExtraKeep, `"ts":1790000002,"text":"plant the tulips on Friday","rich_message":`},
		{testdata("telegram-rich-message"), ExtraDrop, `"ts":1790000002,"text":"plant the tulips on Friday"}`},
		{telegram(`"rich_message":{"blocks":[{"type":"heading","text":["a ",{"type":"bold","text":{"text":"b"}}]},{"items":[{"text":"c"},null]}]}`), ExtraDrop, `"a b\nc"`},
		{telegram(`"rich_message":{"part":true,"blocks":[{"text":"a"}]}`), ExtraKeep, "only a part"},
		{telegram(`"rich_message":{"blocks":[{"words":"a"}]}`), ExtraKeep, emptyWarning},
		{telegram(`"future_text":"a"`), ExtraKeep, emptyWarning},
		{telegram(`"text":"","photo":"a.jpg"`), ExtraKeep, "[] [] error: <nil>"},
		{telegram(`"text":"","photo":"a.jpg"`), ExtraDrop, emptyWarning},
		{fmt.Sprintf(slack, `"text":null,"files":[ ]`), ExtraKeep, emptyWarning},
		{fmt.Sprintf(slack, `"text":"","attachments":[{"text":"a"}]`), ExtraDrop, emptyWarning},
		{fmt.Sprintf(slack, `"a":`+strings.Repeat("[", depthMax)+strings.Repeat("]", depthMax)), ExtraKeep, "more than 64 levels"},
		{fmt.Sprintf(slack, `"text":"\"`+strings.Repeat("[", depthMax)+`"`), ExtraKeep, "[] [] error: <nil>"},
		{table + "acme,garden,ada,1,1700000000,\n", ExtraRefuse, emptyWarning},
		{`{"from":"ada","client_id":1,"ts":1700000000,"text":"a","reply_to":{"text":"b"}}`, ExtraKeep, "seems to quote"},
		{testdata("telegram-channel-alone"), ExtraKeep, noMembers},
	} {
		if got := describeExport(tc.extra, tc.file); !strings.Contains(got, tc.want) {
			t.Errorf("%s:\n%s\nwant %s", tc.file, got, tc.want)
		}
	}
}

func TestTelegramUserWhoOnlyReactsIsAMemberUntilRemoved(t *testing.T) {
	c := gardenCase(t)
	c.load(oneFile(testdata("telegram-member-who-only-reacts")), "[]")
	c.expectRooms(map[string]string{"garden": "1 user101 user102"})
	const removal = `{"id":2,"date_unixtime":"1700000002","actor_id":"user1","action":"remove_members","members":["Bob"]}`
	if got := describeExport(ExtraDrop, chatOf("g", "private_group", 5, reactedMessage, removal)); strings.Contains(got, "has user2") ||
		!strings.Contains(got, "has user3") {
		t.Error(got)
	}
}

// The records have no original times, so an unknown body would be a conflict.
func TestImportOfAnEarlierReleaseIsRepeatedAndCleaned(t *testing.T) {
	const (
		reactions = `"reactions":[{"name":"a","users":["U3"]}],`
		nested    = `"root":{"user":"U2","text":"<x>"}}`
		slack     = `[{"type":"message","user":"U1","ts":"1700000000","text":"hi",` + reactions + nested + `]`
		start     = `{"from":"U1","ts":1700000000,"text":`
		anonymous = start + `"hi","reactions":[{"name":"a"}],`
		rich      = `"rich_message":{"blocks":[{"text":"hi"}]}}`
	)
	for name, tc := range map[string]struct{ file, former, want string }{
		"0.4.0": {slack, start + `"hi",` + reactions + nested, anonymous + `"root":{}}`},
		"0.5.0": {slack, anonymous + nested, anonymous + `"root":{}}`},
		"forward": {chatOf("", "private_group", 5, `{"id":1700000000,"date_unixtime":"1700000000","from":"U1","from_id":"user1","text":"x","forwarded_from":"Kim"}`),
			start + `"x","forwarded_from":"Kim"}`, start + `"","forwarded_from":null}`},
		"rich": {chatOf("", "private_group", 5, `{"id":1700000000,"date_unixtime":"1700000000","from":"U1","from_id":"user1",`+rich),
			start + `"",` + rich, start + `"hi",` + rich},
	} {
		c := gardenCase(t)
		c.cfg.Credentials["acme"], c.cfg.Times, c.cfg.Continue = c.cluster.Tenant("acme"), TimesOfImport, name == "0.4.0"
		must(c.client("acme").Import(t.Context(), "garden", []client.Record{{ClientID: "1700000000", Sender: "U1", Body: []byte(tc.former)}}, client.AppendOptions{}))
		c.load(oneFile(tc.file), "--clean replaces its body")
		c.cfg.Clean = true
		warnings := "[]"
		if name == "forward" {
			warnings = quoteWarning
		}
		for i, want := range []struct {
			cleaned uint64
			body    string
		}{{1, tc.former}, {1, tc.want}, {0, tc.want}} {
			c.cfg.DryRun = i == 0
			if got := c.load(oneFile(tc.file), warnings); got.Cleaned != want.cleaned || got.Appended+got.Unverified+got.Annotations != 0 || c.bodies() != want.body {
				t.Errorf("%s, run %d: %+v, %s", name, i, got, c.bodies())
			}
		}
		must(c.client("acme").EraseUser(t.Context(), "U1", client.EraseOptions{}))
		c.cfg.AssumeImported = true
		if c.load(oneFile(tc.file), ""); c.bodies() != "" {
			t.Errorf("%s: after the erasure: %s", name, c.bodies())
		}
	}
}
