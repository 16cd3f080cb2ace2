package importer

import (
	"fmt"
	"io/fs"
	"runtime"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/version"
)

// This file has the oddities of the files that Slack and Telegram write, and of importing one export after another.

// telegramChatOf returns the group g. Each message gets an id and a time.
func telegramChatOf(messages ...string) string {
	for i, m := range messages {
		messages[i] = fmt.Sprintf(`{"id":%d,"date_unixtime":"%d",%s}`, i+1, 1700000000+i, m)
	}
	return `{"name":"g","type":"private_group","id":5,"messages":[` + strings.Join(messages, ",") + "]}"
}

func TestOdditiesOfTelegram(t *testing.T) {
	const alex1, alex2, ada = `"from":"Alex","from_id":"user1"`, `"from":"Alex","from_id":"user2"`, `"actor":"Ada","actor_id":"user3"`
	const removeAlex, inviteAlex = `,"action":"remove_members","members":["Alex"]`, `,"action":"invite_members","members":["Alex"]`
	for _, c := range []struct{ name, file, want, not string }{
		{"hexadecimal escapes", telegramChatOf(`"text":"a\x01\\x01\\\x0C\n"`), `"text":"a\u0001\\x01\\\f\n"`, ""},
		{"a second text", telegramChatOf(`"action":"send_webview_data","text":"Order","text":""`), `"text":"Order"`, ""},
		{"a namesake removes a user", telegramChatOf(alex2, alex1+removeAlex, alex1), "g has user1", "g has user2"},
		{"a namesake of a removed user is invited", telegramChatOf(alex2, ada+removeAlex, ada+inviteAlex), "g has user3", "g has user2"},
		{"the owner has left", `{"personal_information":{"user_id":1},"left_chats":{"list":[` + telegramChatOf(alex1, alex2) + "]}}",
			"g (5) has user2", "has user1"},
		{"two contacts may have one name", strings.Replace(telegramChatOf(alex1), "private_group", "personal_chat", 1), "g (5) has user5", ""},
	} {
		got := describeChat(reader{}, func(r *reader) error { return r.read(iotest.OneByteReader(strings.NewReader(c.file))) })
		if !strings.Contains(got, c.want) || c.not != "" && strings.Contains(got, c.not) || !strings.HasSuffix(got, "error: <nil>") {
			t.Errorf("%s:\n%s", c.name, got)
		}
	}
}

// slackMessage returns a message that a user has sent so many seconds after 1700000000. fields may be empty.
func slackMessage(user string, second int, text, fields string) string {
	return fmt.Sprintf(`{"type":"message","user":%q,"ts":"%d.000100","text":%q%s}`, user, 1700000000+second, text, fields)
}

// slackLog returns the fields of an entry that changes the message of a second.
func slackLog(subtype string, second int) string {
	return fmt.Sprintf(`,"subtype":%q,"original":{"ts":"%d.000100"}`, subtype, 1700000000+second)
}

// slackChannelOf returns an export with the channel c.
func slackChannelOf(messages ...string) map[string]string {
	return map[string]string{"channels.json": `[{"name":"c","members":["U1","U2"]}]`, "c/2023-11-14.json": "[" + strings.Join(messages, ",") + "]"}
}

func TestOdditiesOfSlack(t *testing.T) {
	day := "[" + slackMessage("U1", 0, "hi", "") + "]"
	for want, files := range map[string]map[string]string{
		"büro has U2 \n[]": {"channels.json": `[{"name":"büro","members":["U2"]}]`, "b├╝ro/2023-11-14.json": day},
		"c has U1 \n[]":    {"channels.json": `[{"name":"c"}]`, "c/2023-11-14.json": day, "c/canvas_in_the_conversation.json": "[]"},
		`"text":"third"`: slackChannelOf(slackMessage("U1", 0, "third", `,"edited":{"ts":"1700900000.000000"}`),
			slackMessage("U1", 9, "second", slackLog("message_changed", 0))),
		"the conversation has no messages": slackChannelOf(slackMessage("U1", 8, "", slackLog("message_deleted", 0)),
			slackMessage("U1", 9, "secret", slackLog("message_changed", 0))),
	} {
		if got := describeChat(reader{}, func(r *reader) error { return r.readFolder(folderOf(files), "top") }); !strings.Contains(got, want) {
			t.Errorf("%q:\n%s\nwant %s", files, got, want)
		}
	}
}

func TestEditOfAnOlderMessageDoesNotStopTheNextImport(t *testing.T) {
	c := newImportCase(t)
	c.cfg.Tenant, c.cfg.Continue = "acme", true
	must(c.runFolder(folderOf(slackChannelOf(slackMessage("U1", 10, "first", "")))))
	next := folderOf(slackChannelOf(slackMessage("U1", 20, "fixed", slackLog("message_changed", 0)), slackMessage("U2", 21, "next", "")))
	for _, want := range []Counts{{1, 1, 1, 1, 0}, {1, 1, 1, 0, 1}} {
		if got, err := c.runFolder(next); err != nil || got.Counts != want || !strings.Contains(fmt.Sprint(got.Warnings), "the edit of") {
			t.Errorf("%+v, %v", got, err)
		}
	}
}

func TestErasedMessagesWithoutOriginalTimesStayErased(t *testing.T) {
	c := newImportCase(t)
	c.cfg.Tenant, c.cfg.Continue, c.cfg.Times = "acme", true, TimesOfImport
	messages := []string{slackMessage("U1", 0, "a", ""), slackMessage("U2", 1, "b", ""), slackMessage("U2", 2, "c", "")}
	must(c.runFolder(folderOf(slackChannelOf(messages...))))
	cl := c.client("acme")
	must(cl.EraseUser(t.Context(), "U2", client.EraseOptions{}))
	got, err := c.runFolder(folderOf(slackChannelOf(append(messages, slackMessage("U1", 3, "d", ""))...)))
	if err != nil || got.Appended != 1 || got.Unverified != 2 || must(cl.Head(t.Context(), "c")).Members != 1 {
		t.Errorf("%+v, %v", got, err)
	}
	// Without the message before it, nothing shows which one was erased.
	c.cfg.DryRun = true
	if got, err := c.runFolder(folderOf(slackChannelOf(messages[1]))); err != nil || !strings.Contains(fmt.Sprint(got.Warnings), "may be one that was erased") {
		t.Errorf("%+v, %v", got, err)
	}
}

func TestOlderClusterIsNamedBeforeATenantIsCreated(t *testing.T) {
	c := newImportCase(t)
	c.cfg.clusterVersion = uint32(version.Push) - 1
	c.expect(sample(1), 1, 0, 0)
	c.cfg.Tenant = "acme"
	for _, c.cfg.DryRun = range []bool{true, false} {
		if got, err := c.runFolder(folderOf(workspace())); !strings.Contains(fmt.Sprint(err), "vipkv upgrade finish") || len(got.CreatedTenants) > 0 {
			t.Errorf("%+v, %v", got, err)
		}
	}
}

// manyFolders is an export whose top also has a number of folders, which are made up while they are listed.
type manyFolders struct {
	fs.FS
	count int
}

type folderList struct {
	fs.ReadDirFile
	left int
}

type madeUpFolder struct {
	fs.DirEntry
	name string
}

func (m manyFolders) Open(name string) (fs.File, error) {
	f, err := m.FS.Open(name)
	if name == "." && err == nil {
		f = &folderList{f.(fs.ReadDirFile), m.count}
	}
	return f, err
}

func (l *folderList) ReadDir(n int) (page []fs.DirEntry, err error) {
	for ; l.left > 0 && (n <= 0 || len(page) < n); l.left-- {
		page = append(page, madeUpFolder{name: fmt.Sprintf("D%010d", l.left)})
	}
	if n > 0 && len(page) > 0 {
		return page, nil
	}
	rest, err := l.ReadDirFile.ReadDir(n)
	return append(page, rest...), err
}

func (f madeUpFolder) Name() string    { return f.name }
func (madeUpFolder) IsDir() bool       { return true }
func (madeUpFolder) Type() fs.FileMode { return fs.ModeDir }

func TestMemoryDoesNotGrowWithFolders(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: lists 100,000 folders")
	}
	liveBytes := func(folders int) int64 {
		var stats runtime.MemStats
		r := reader{tenant: "acme", emit: func(message) error {
			runtime.GC()
			runtime.ReadMemStats(&stats)
			return errEnough
		}}
		defer r.seen.close()
		if err := r.readFolder(manyFolders{folderOf(slackChannelOf(slackMessage("U1", 0, "a", ""))), folders}, "top"); err != errEnough {
			t.Fatal(err)
		}
		return int64(stats.HeapAlloc)
	}
	if few, many := liveBytes(0), liveBytes(100_000); many-few > tableMemoryBytes {
		t.Errorf("the live heap has %d bytes without folders, and %d with them", few, many)
	}
}
