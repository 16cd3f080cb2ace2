package importer

import (
	"archive/zip"
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io/fs"
	"strings"
	"testing"
	"testing/fstest"
	"unicode/utf8"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/client/clienttest"
	"github.com/vipkv/vipkv/proto/rpcerr"
)

const slackDay = `[
 {"type":"message","user":"U2","ts":"1700000002.000000","text":"reply","thread_ts":"1700000001.000100"},
 {"type":"message","user":"U1","ts":"1700000001.000100","text":"typo","blocks":[{"type":"rich_text"}],"reply_count":1,"team":"T1"},
 {"type":"message","user":"U9","ts":"1700000003.000000","text":"","files":[{"name":"a.png"}],"user_profile":{"real_name":"Gone"}},
 {"type":"message","subtype":"bot_message","username":"ci","bot_id":"B1","ts":"1700000004.000000","text":"green"},
 {"type":"message","user":"U1","ts":"1700000005.000000","text":"oops"},
 {"type":"message","subtype":"channel_leave","user":"U9","ts":"1700000006.000000","text":"left"}
]`

func folderOf(files map[string]string) fstest.MapFS {
	folder := fstest.MapFS{}
	for name, content := range files {
		folder[name] = &fstest.MapFile{Data: []byte(content)}
	}
	return folder
}

// workspace returns a Slack export as macOS packs it again.
func workspace() map[string]string {
	return map[string]string{
		"__MACOSX/x/._users.json": "\x00",
		"x/users.json":            `[{"id":"U1","name":"ada","real_name":"Ada L"},{"id":"U2","name":"bob","profile":{}}]`,
		"x/channels.json": `[{"id":"C1","name":"général","members":["U1","U2","U3"]},
			{"id":"C2","name":"empty","members":["U1"]}]`,
		"x/groups.json":                         `[{"id":"G1","name":"old","is_archived":true,"members":["U1"]}]`,
		"x/dms.json":                            `[{"id":"D1","members":["U1","U2"]}]`,
		"x/ge\u0301ne\u0301ral/2023-11-14.json": slackDay,
		"x/ge\u0301ne\u0301ral/2023-11-15.json": `[
			{"type":"message","subtype":"message_changed","user":"U1","ts":"1700090000.000000","original_ts":"1700000001.000100",
				"text":"fixed","previous":{"text":"typo"}},
			{"type":"message","subtype":"message_deleted","ts":"1700090001.000000","deleted_ts":"1700000005.000000"},
			{"type":"message","user":"U2","ts":"1700000002.000000","text":"reply","subtype":"thread_broadcast"}]`,
		"x/old/2020-01-01.json": `[{"type":"message","user":"U1","ts":"1577880000.000000","text":"then"}]`,
		"x/D1/2023-11-14.json":  `[{"type":"message","user":"U2","ts":"1700000000.000000","text":"psst"}]`,
	}
}

func (c *importCase) runFolder(folder fs.FS) (Summary, error) {
	return RunFolder(c.t.Context(), c.cfg, folder, "export")
}

// expectRoom compares the records and members of a conversation of the tenant acme.
func (c *importCase) expectRoom(name string, want ...string) {
	c.t.Helper()
	var got []string
	cl := c.client("acme")
	for _, r := range must(cl.Latest(c.t.Context(), name, 100)) {
		got = append(got, fmt.Sprintf("%s %s %d %s", r.ClientID, r.Sender, entryOf(r).timeMs, r.Body))
	}
	for _, m := range must(cl.MembersPage(c.t.Context(), name, client.MembersOptions{})).Members {
		got = append(got, fmt.Sprintf("member %s %q from %d read %d %t", m.User, m.Data, m.FirstSeq, m.ReadSeq, m.ReadOnly))
	}
	if got, want := strings.Join(got, "\n"), strings.Join(want, "\n"); got != want {
		c.t.Errorf("%s:\n%s\nwant\n%s", name, got, want)
	}
}

func TestSlackExport(t *testing.T) {
	var archive bytes.Buffer
	w := zip.NewWriter(&archive)
	if err := w.AddFS(folderOf(workspace())); err != nil || w.Close() != nil {
		t.Fatal(err)
	}
	c := newImportCase(t)
	if _, err := c.runFolder(folderOf(workspace())); err == nil || !strings.Contains(err.Error(), "names no tenant") {
		t.Fatal(err)
	}
	c.cfg.Tenant, c.cfg.DryRun = "acme", true
	planned := must(c.runFolder(folderOf(workspace())))
	c.cfg.DryRun = false
	got, err := c.runFolder(must(OpenZip(bytes.NewReader(archive.Bytes()), int64(archive.Len()))))
	if err != nil || got.Counts != (Counts{1, 3, 7, 7, 0}) || got.Members != 6 || planned.Counts != got.Counts || planned.Members != 6 {
		t.Fatalf("%+v, %v; planned %+v", got, err, planned)
	}
	if warnings := fmt.Sprint(got.Warnings); !strings.Contains(warnings, "2023-11-15.json, line 4: a message was deleted") ||
		!strings.Contains(warnings, "channels.json, line 2: the conversation has no messages") {
		t.Error(warnings)
	}
	c.expectRoom("général",
		`1700000001.000100 U1 1700000001000 {"from":"U1","ts":1700000001,"text":"fixed","reply_count":1}`,
		`1700000002.000000 U2 1700000002000 {"from":"U2","ts":1700000002,"text":"reply","thread_ts":"1700000001.000100"}`,
		`1700000003.000000 U9 1700000003000 {"from":"U9","ts":1700000003,"text":"","files":[{"name":"a.png"}]}`,
		`1700000004.000000  1700000004000 {"from":"ci","ts":1700000004,"text":"green","bot_id":"B1","subtype":"bot_message","username":"ci"}`,
		`1700000006.000000 U9 1700000006000 {"from":"U9","ts":1700000006,"text":"left","subtype":"channel_leave"}`,
		`member U1 "Ada L" from 1 read 5 false`, `member U2 "bob" from 1 read 5 false`, `member U3 "" from 1 read 5 false`)
	c.expectRoom("old", `1577880000.000000 U1 1577880000000 {"from":"U1","ts":1577880000,"text":"then"}`, `member U1 "Ada L" from 1 read 1 true`)
	if _, err := OpenZip(bytes.NewReader(archive.Bytes()), int64(archive.Len()/2)); err == nil {
		t.Error("half of an archive was opened")
	}
}

// A second run finishes the members of an interrupted one. Later runs bring back nothing that was removed or erased.
func TestRepeatedSlackImportUndoesNothing(t *testing.T) {
	for _, continues := range []bool{false, true} {
		c := newImportCase(t)
		c.cfg.Tenant, c.cfg.Continue = "acme", continues
		c.cluster.Before(func(_ context.Context, call clienttest.Call) error {
			if call.Method == "MarkRead" {
				return rpcerr.Invalid("user", "the import ends here")
			}
			return nil
		})
		files := workspace()
		if _, err := c.runFolder(folderOf(files)); err == nil {
			t.Fatal("was not interrupted")
		}
		c.cluster.Before(nil)
		must(c.runFolder(folderOf(files)))
		cl := c.client("acme")
		must(cl.SetMembers(t.Context(), "général", client.MemberChanges{Remove: []string{"U3"}}))
		must(cl.EraseUser(t.Context(), "U2", client.EraseOptions{}))

		c.cfg.AssumeImported = true // for D1, which has no other message
		files["x/old/2020-01-01.json"] = strings.Replace(files["x/old/2020-01-01.json"], `"then"`, `"then","reactions":[]`, 1)
		got, err := c.runFolder(folderOf(files))
		if err != nil || got.Appended+got.Members != 0 || got.Unverified != 2 || !strings.Contains(fmt.Sprint(got.Warnings), "has changed since") {
			t.Fatalf("continue %t: %+v, %v", continues, got, err)
		}
		files["x/D1/2023-11-16.json"] = `[{"type":"message","user":"U1","ts":"1700100000.000000","text":"hello?"}]`
		must(c.runFolder(folderOf(files)))
		c.expectRoom("D1", "  1700000000000 ", `1700100000.000000 U1 1700100000000 {"from":"U1","ts":1700100000,"text":"hello?"}`,
			`member U1 "Ada L" from 1 read 2 false`)
	}
}

// describeChat is describe for an export, whose members it shows too.
func describeChat(r reader, read func(*reader) error) string {
	var b strings.Builder
	r.tenant, r.emit = "acme", func(m message) error {
		if m.members == nil {
			fmt.Fprintf(&b, "%s %s %s %s\n", m.conversation, m.clientID, m.sender, m.body)
		}
		for _, member := range m.members {
			fmt.Fprintf(&b, "%s has %s %s\n", m.conversation, member.User, member.Data)
		}
		return nil
	}
	err := read(&r)
	r.seen.close()
	return fmt.Sprint(b.String(), r.warnings, r.problems, " error: ", err)
}

func TestFoldersOfOtherShapes(t *testing.T) {
	const one = `[{"type":"message","user":"U1","ts":"1700000000.000000","text":"hi"}]`
	for want, files := range map[string]map[string]string{
		"random has U1 \nrandom has U2 \n[]":                    {"random/2023-11-14.json": slackDay},
		"lost: the export does not list the conversation":       {"channels.json": "[]", "lost/2023-11-14.json": one},
		"teams: the folder has no messages":                     {"dms.json": "[]", "teams/a/channels.json": "[]"},
		"c/2023-11-14 (1).json: the file is not named after":    {"channels.json": `[{"name":"c"}]`, "c/2023-11-14 (1).json": one},
		`error: c/2023-11-14.json, line 1: field "ts" is "now"`: {"channels.json": `[{"name":"c"}]`, "c/2023-11-14.json": `[{"ts":"now"}]`},
		"error: channels.json, line 1: the file ends inside":    {"channels.json": `[{"name":"c"}`},
		"another message has the same ts":                       {"2023-11-14.json": one, "2023-11-15.json": strings.Replace(one, "hi", "ho", 1)},
		"Team has user1 Ada":                                    {"result.json": telegramGroup, "photos/a.jpg": ""},
		"error: this is no export":                              {"[Content_Types].xml": "", "xl/workbook.xml": ""},
	} {
		if got := describeChat(reader{}, func(r *reader) error { return r.readFolder(folderOf(files), "top") }); !strings.Contains(got, want) {
			t.Errorf("%q:\n%s\nwant %s", files, got, want)
		}
	}
}

const telegramGroup = `{
 "name": "Team", "type": "private_supergroup", "id": 4001,
 "messages": [
  {"id": 1, "type": "service", "date": "x", "date_unixtime": "1700000000", "actor": "Ada", "actor_id": "user1",
   "action": "invite_members", "members": ["Bob", null], "text": "", "text_entities": []},
  {"id": 3, "type": "message", "date_unixtime": "1700000002", "from": "Bob", "from_id": "user2", "reply_to_message_id": 2,
   "edited_unixtime": "1700000009", "photo": "photos/a.jpg", "text": "", "text_entities": []},
  {"id": 2, "type": "message", "date_unixtime": "1700000001", "from": null, "from_id": "user3", "text": ["see ", {"type": "bold", "text": "}"}]},
  {"id": 4, "type": "unsupported"},
  {"id": 5, "type": "message", "date_unixtime": "1700000003", "from": "News", "from_id": "channel7", "text": "a\"",
   "text_entities": [{"type": "plain", "text": "a\""}]},
  {"id": 6, "type": "service", "date_unixtime": "1700000004", "actor": "Ada", "actor_id": "user1", "action": "remove_members",
   "members": ["Bob"], "text": ""}
 ]
}`

const telegramAccount = `{"about": "Your data", "personal_information": {"user_id": 1, "first_name": "Ada", "last_name": ""},
 "contacts": {"list": [{"first_name": "]"}]},
 "chats": {"about": "", "list": [
  {"name": "Alex", "type": "personal_chat", "id": 8, "messages": [{"id": 1, "date_unixtime": "1700000000", "from": "Ada", "from_id": "user1", "text": "a"}]},
  {"name": "Alex", "type": "personal_chat", "id": 9, "messages": [{"id": 2, "date_unixtime": "1700000000", "from": "Alex", "from_id": 9, "text": "b"}]}]},
 "left_chats": {"list": [{"name": null, "type": "private_group", "id": 5, "messages": [{"id": 3, "date_unixtime": "1700000000", "text": "c"}]}]}}`

func TestTelegramExport(t *testing.T) {
	for file, want := range map[string]string{
		telegramGroup: `Team 1 user1 {"from":"Ada","ts":1700000000,"text":"","action":"invite_members","members":["Bob",null],"type":"service"}
Team 2 user3 {"from":"user3","ts":1700000001,"text":"see }","text_entities":["see ",{"type":"bold","text":"}"}]}
Team 3 user2 {"from":"Bob","ts":1700000002,"text":"","edited_unixtime":"1700000009","photo":"photos/a.jpg","reply_to_message_id":2}
Team 5 channel7 {"from":"News","ts":1700000003,"text":"a\""}
Team 6 user1 {"from":"Ada","ts":1700000004,"text":"","action":"remove_members","members":["Bob"],"type":"service"}
Team has user1 Ada
Team has user3 ` + "\n[line 9: Telegram has exported neither",
		telegramAccount: `Alex (8) 1 user1 {"from":"Ada","ts":1700000000,"text":"a"}
Alex (8) has user1 Ada
Alex (8) has user8 Alex
Alex (9) 2 user9 {"from":"Alex","ts":1700000000,"text":"b"}
Alex (9) has user1 Ada
Alex (9) has user9 Alex
private_group (5) 3  {"from":"","ts":1700000000,"text":"c"}
[line 6: ` + noMembers + `] [] error: <nil>`,
		`{"name":"a","id":1,"messages":[{"id":1,"date":"2020-01-29T11:41:46"}]}`:              "with --time-zone",
		`{"name":"a","id":1,"messages":[{"id":1,"date_unixtime":"1700000000","text":[1]}]}`:   `line 1: field "text" must be`,
		`{"name":"a","id":1,"messages":[{"id":1,"date_unixtime":"60000000000","text":"hi"}]}`: "lies in the future",
		`{"type":"bot_chat","id":1,"messages":[],"name":"a"}`:                                 "the conversation has no messages",
		`{"messages":[],"id":1}`:      "give --conversation",
		telegramGroup + telegramGroup: "text follows the JSON document",
	} {
		if got := describeChat(reader{}, func(r *reader) error { return r.read(strings.NewReader(file)) }); !strings.Contains(got, want) {
			t.Errorf("%s\nwant\n%s", got, want)
		}
	}
	for end := 1; end < len(telegramAccount); end++ {
		r := reader{format: FormatTelegram}
		if got := describeChat(r, func(r *reader) error { return r.read(strings.NewReader(telegramAccount[:end])) }); !strings.Contains(got, "cut off") {
			t.Fatalf("the first %d bytes: %s", end, got)
		}
	}
}

// fuzzExport checks what a reader passes on.
func fuzzExport(t *testing.T, read func(*reader) error) {
	newest := map[string]int64{}
	r := &reader{tenant: "acme", problemsMax: 3, uniqueIDs: true, emit: func(m message) error {
		for _, member := range m.members {
			if member.User == "" || len(member.User) > userBytesMax || len(member.Data) > memberBytesMax {
				t.Errorf("%+v", member)
			}
		}
		if m.members != nil {
			return nil
		}
		if !json.Valid(m.body) || !utf8.Valid(m.body) || m.clientID == "" || !utf8.ValidString(m.clientID+m.sender) {
			t.Errorf("%+v", m)
		}
		if m.timeMs < newest[m.conversation] {
			t.Errorf("the time goes backwards: %+v", m)
		}
		newest[m.conversation] = m.timeMs
		return nil
	}}
	defer r.seen.close()
	_ = read(r) // most files are bad
}

func FuzzTelegram(f *testing.F) {
	f.Add(telegramGroup)
	f.Add(telegramAccount)
	f.Add(testdata("telegram-rich-message"))
	f.Add(chatOf("Team", "private_group", 5, reactedMessage))
	f.Fuzz(func(t *testing.T, file string) {
		fuzzExport(t, func(r *reader) error { r.format = FormatTelegram; return r.read(strings.NewReader(file)) })
	})
}

func FuzzSlack(f *testing.F) {
	f.Add(`[{"id":"C1","name":"c","topic":{"value":"t"}}]`, reactedDay, "[]")
	f.Add(`[{"name":"c"}]`, testdata("slack-reaction-to-file"), testdata("slack-reply-sent-to-channel"))
	f.Add(`[{"name":"c","members":["U1"]}]`, slackDay, workspace()["x/ge\u0301ne\u0301ral/2023-11-15.json"])
	f.Fuzz(func(t *testing.T, list, day, next string) {
		folder := folderOf(map[string]string{"users.json": list, "channels.json": list, "c/2023-11-14.json": day, "c/2023-11-15.json": next})
		fuzzExport(t, func(r *reader) error { return r.readFolder(folder, "top") })
	})
}

// The walk through a document finds the same end of a value as package json.
func FuzzNextValue(f *testing.F) {
	f.Add(`{"a":["\\\"}",1]}`)
	f.Fuzz(func(t *testing.T, value string) {
		if value = strings.Trim(value, space); !json.Valid([]byte(value)) || !utf8.ValidString(value) || strings.Contains(value, "\r") {
			return
		}
		var r reader
		if err := r.open("", strings.NewReader(value+",1")); err != nil {
			t.Fatal(err)
		}
		if got, err := r.nextValue(true); err != nil || string(got) != value {
			t.Errorf("%q, %v", got, err)
		}
	})
}
