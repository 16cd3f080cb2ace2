package importer

import (
	"fmt"
	"strings"
	"testing"

	"github.com/vipkv/vipkv/kv/client"
)

// said returns a message of Telegram, whose id is also its second.
func said(id, user int, text string) string {
	return fmt.Sprintf(`{"id":%d,"date_unixtime":"%d","from_id":"user%d","text":%q}`, id, 1700000000+id, user, text)
}

func chatOf(name, kind string, id int, messages ...string) string {
	return fmt.Sprintf(`{"name":%q,"type":%q,"id":%d,"messages":[%s]}`, name, kind, id, strings.Join(messages, ","))
}

func accountOf(owner int, chats ...string) string {
	return fmt.Sprintf(`{"personal_information":{"user_id":%d},"chats":{"list":[%s]}}`, owner, strings.Join(chats, ","))
}

type files = map[string]string

func telegramFiles(file string) files { return files{"result.json": file} }

func dayOf(user string, second int) string { return "[" + slackMessage(user, second, "hi", "") + "]" }

func newExportCase(t *testing.T) *importCase {
	c := newImportCase(t)
	c.cfg.Tenant, c.cfg.Continue = "acme", true
	return c
}

// load imports an export, whose warnings must contain a text. "[]" stands for none.
func (c *importCase) load(export files, warning string) Summary {
	c.t.Helper()
	got, err := c.runFolder(folderOf(export))
	if err != nil || !strings.Contains(fmt.Sprint(got.Warnings), warning) {
		c.t.Fatalf("%+v, %v; want the warning %q", got, err, warning)
	}
	return got
}

// expectRooms compares the number of records and the members of conversations.
func (c *importCase) expectRooms(want map[string]string) {
	c.t.Helper()
	cl := c.client("acme")
	for name, want := range want {
		page := must(cl.MembersPage(c.t.Context(), name, client.MembersOptions{}))
		got := fmt.Sprint(page.Head.LastSeq)
		for _, m := range page.Members {
			if got += " " + m.User; m.ReadOnly {
				got += "(read-only)"
			}
		}
		if got != want {
			c.t.Errorf("%s has %s, want %s", name, got, want)
		}
	}
}

// forgetCatalogue leaves the tenant as release 0.4.0 has imported it.
func (c *importCase) forgetCatalogue() {
	must(c.client("acme").DeleteRange(c.t.Context(), nil, nil, client.DeleteRangeOptions{}))
}

func TestChatsOfOneNameStayApart(t *testing.T) {
	first, second := chatOf("Kim", "personal_chat", 2, said(1, 1, "a")), chatOf("Kim", "personal_chat", 2, said(7, 3, "b"))
	personal := map[string]string{"Kim (2)": "1 user1 user2", "Kim (2) (user3)": "1 user2 user3"}
	for name, test := range map[string]struct {
		first, second files
		want          map[string]string
	}{
		"one contact in two accounts": {telegramFiles(accountOf(1, first)), telegramFiles(accountOf(3, second)), personal},
		"one contact in single chats": {telegramFiles(first), telegramFiles(second), personal},
		"a chat that each account has": {telegramFiles(accountOf(1, chatOf("", "verification_codes", 9, said(1, 9, "1234")))),
			telegramFiles(accountOf(3, chatOf("", "verification_codes", 9, said(7, 9, "5678")))),
			map[string]string{"verification_codes (9)": "1 user1 user9", "verification_codes (9) (user3)": "1 user3 user9"}},
		"two groups": {telegramFiles(chatOf("Choir", "private_group", 5, said(1, 1, "a"))),
			telegramFiles(chatOf("Choir", "private_group", 6, said(7, 3, "b"))), map[string]string{"Choir": "1 user1", "Choir (6)": "1 user3"}},
		"a group with one more user": {telegramFiles(chatOf("Choir", "private_group", 5, said(1, 1, "a"))),
			telegramFiles(chatOf("Choir", "private_group", 6, said(7, 1, "b"), said(8, 3, "c"))),
			map[string]string{"Choir": "1 user1", "Choir (6)": "2 user1 user3"}},
		"a group with one user less": {telegramFiles(chatOf("Choir", "private_group", 5, said(1, 1, "a"), said(2, 3, "b"))),
			telegramFiles(chatOf("Choir", "private_group", 6, said(7, 1, "c"))),
			map[string]string{"Choir": "2 user1 user3", "Choir (6)": "1 user1"}},
		"a channel with other members": {files{"groups.json": `[{"id":"G1","name":"ops","members":["U1","U2"]}]`, "ops/2023-11-14.json": dayOf("U1", 0)},
			files{"channels.json": `[{"id":"C2","name":"ops","members":["U1","U3"]}]`, "ops/2023-11-15.json": dayOf("U3", 9)},
			map[string]string{"ops": "1 U1 U2", "ops (C2)": "1 U1 U3"}},
		"a younger channel": {files{"groups.json": `[{"id":"G1","name":"ops","members":["U1"]}]`, "ops/2023-11-14.json": dayOf("U1", 0)},
			files{"channels.json": `[{"id":"C2","name":"ops","created":1700000005,"members":["U1","U3"]}]`, "ops/2023-11-15.json": dayOf("U3", 9)},
			map[string]string{"ops": "1 U1", "ops (C2)": "1 U1 U3"}},
	} {
		for _, mode := range []string{"continue", "by position", "no catalogue"} {
			t.Run(name+", "+mode, func(t *testing.T) {
				c := newExportCase(t)
				c.cfg.Continue = mode != "by position"
				c.load(test.first, "[]")
				if mode == "no catalogue" {
					c.forgetCatalogue()
					got, err := c.runFolder(folderOf(test.second))
					if kind, hint := explain(err); kind != Mismatch || !strings.Contains(hint, "--same-name") || got.Appended != 0 {
						t.Fatalf("%+v, %v", got, err)
					}
					c.cfg.SameName = SameNameSeparate
				}
				for _, c.cfg.DryRun = range []bool{true, false} {
					c.load(test.second, "another chat has the conversation")
				}
				c.cfg.SameName = SameNameRefuse
				c.load(test.second, "[]")
				c.load(test.first, "[]")
				c.expectRooms(test.want)
			})
		}
	}
}

func TestRenamedChannelContinuesAndItsNameIsNotReused(t *testing.T) {
	c := newExportCase(t)
	c.load(files{"groups.json": `[{"id":"G1","name":"ops","members":["U1","U2"]}]`, "ops/2023-11-14.json": dayOf("U1", 0)}, "[]")
	c.load(files{"groups.json": `[{"id":"G1","name":"ops-2023","members":["U1","U2"]}]`, "ops-2023/2023-11-15.json": dayOf("U2", 5),
		"channels.json": `[{"id":"C2","name":"ops","members":["U1","U3"]}]`, "ops/2023-11-15.json": dayOf("U3", 9)}, "was renamed")
	c.expectRooms(map[string]string{"ops": "2 U1 U2", "ops (C2)": "1 U1 U3", "ops-2023": "0"})
}

func TestConversationWithoutACatalogueContinues(t *testing.T) {
	choir := func(messages ...string) files { return telegramFiles(chatOf("Choir", "private_group", 5, messages...)) }
	for want, test := range map[string]struct {
		next     files
		sameName SameName
		warning  string
	}{
		"3 user1 user2":             {choir(said(3, 1, "the same users")), SameNameRefuse, "[]"},
		"4 user1 user2 user3 user4": {choir(said(2, 2, "b"), said(3, 3, "the exports"), said(4, 4, "overlap")), SameNameRefuse, "[]"},
		"5 user1 user2 user3":       {choir(said(3, 1, "one"), said(4, 2, "new"), said(5, 3, "user")), SameNameJoin, "[]"},
		"3 user1 user2 user3":       {choir(said(3, 3, "only a stranger")), SameNameJoin, "[]"},
	} {
		c := newExportCase(t)
		c.load(choir(said(1, 1, "a"), said(2, 2, "b")), "[]")
		c.forgetCatalogue()
		c.cfg.SameName = test.sameName
		c.load(test.next, test.warning)
		c.expectRooms(map[string]string{"Choir": want})
		c.cfg.SameName = SameNameRefuse
		c.load(choir(said(9, 9, "the catalogue has the chat now")), "[]")
	}
}

func TestPersonalChatOfAnUnknownAccountJoinsNoOther(t *testing.T) {
	c := newExportCase(t)
	c.load(telegramFiles(chatOf("Kim", "personal_chat", 2, said(1, 1, "a"))), "[]")
	c.expectMismatch(chatOf("Kim", "personal_chat", 2, said(7, 2, "for somebody")), "whose account")
}

func TestFolderWithoutAnIDIsComparedWithTheKnownChannel(t *testing.T) {
	c := newExportCase(t)
	c.load(files{"groups.json": `[{"id":"G1","name":"ops","members":["U1","U2"]}]`, "ops/2023-11-14.json": dayOf("U1", 0)}, "[]")
	c.load(files{"ops/2023-11-15.json": dayOf("U2", 5)}, "[]")
	if _, err := c.runFolder(folderOf(files{"ops/2023-11-16.json": dayOf("U3", 9)})); !strings.Contains(fmt.Sprint(err), "it has other members") {
		t.Error(err)
	}
	c.expectRooms(map[string]string{"ops": "2 U1 U2"})
}

func TestChatFromTheExportsOfBothUsersIsPointedOut(t *testing.T) {
	c := newExportCase(t)
	c.load(telegramFiles(accountOf(1, chatOf("Kim", "personal_chat", 2, said(1, 1, "a")))), "[]")
	c.load(telegramFiles(accountOf(2, chatOf("Lee", "personal_chat", 1, said(7, 1, "a")))), "both users now have it twice")
}

func TestGivenConversationJoinsChatsWithAWarning(t *testing.T) {
	c := newExportCase(t)
	c.cfg.Conversation = "Choir"
	c.load(telegramFiles(chatOf("a", "private_group", 5, said(1, 1, "a"))), "[]")
	c.load(telegramFiles(chatOf("b", "private_group", 6, said(2, 2, "b"))), "imported from another chat")
	c.cfg.Conversation = ""
	c.load(telegramFiles(chatOf("Choir", "private_group", 7, said(3, 1, "c"))), "another chat has the conversation")
	c.expectRooms(map[string]string{"Choir": "2 user1 user2", "Choir (7)": "1 user1"})
}

// The keys are a stored format: later imports and applications read them.
func TestCatalogueDescribesChannelsAndUsers(t *testing.T) {
	c := newExportCase(t)
	want := `vipkv-import/chat/slack/G1 {"conversation":"ops","name":"ops","private":true,"topic":"On call","purpose":"Alerts"}
vipkv-import/conversation/ops slack/G1
vipkv-import/state/ops ` + "\x01\x01\x00\x00\x00\x00\x00\x00\x00\x01\x00\x00\x01\x8b\xcf\xe5\x68\x00\x2d\xe2\x1a\x61\x3d\x49\x5c\x33\n"
	for _, c.cfg.UserNames = range []bool{false, true} {
		c.load(files{"users.json": `[{"id":"U7","real_name":"Kim"}]`, "ops/2023-11-14.json": dayOf("U1", 0),
			"groups.json": `[{"id":"G1","name":"ops","members":["U1"],"topic":{"value":"On call"},"purpose":{"value":"Alerts"}}]`}, "[]")
		got := ""
		for item, err := range c.client("acme").Scan(t.Context(), client.ScanOptions{}) {
			got += fmt.Sprintf("%s %s\n", must(item, err).Key, item.Value)
		}
		if got != want {
			t.Errorf("%s\nwant\n%s", got, want)
		}
		want += "vipkv-import/user/U7 Kim\n"
	}
}

func TestTruncatedConversationWithoutACatalogueContinues(t *testing.T) {
	c := newExportCase(t)
	c.expect(chatOf("Choir", "private_group", 5, said(1, 1, "a"), said(2, 1, "b")), 2, 0, 0)
	c.forgetCatalogue()
	must(c.client("acme").Truncate(t.Context(), "Choir", 2))
	c.expect(chatOf("Choir", "private_group", 5, said(1, 1, "a"), said(2, 1, "b"), said(3, 2, "c")), 1, 2, 1)
}

func TestPersonalChatsThatWereJoinedArePointedOut(t *testing.T) {
	c, first := newExportCase(t), telegramFiles(chatOf("Kim", "personal_chat", 2, said(1, 1, "a")))
	c.cfg.Conversation = "Kim (2)"
	c.load(first, "[]")
	c.load(telegramFiles(chatOf("Kim", "personal_chat", 2, said(7, 3, "b"))), "another chat")
	c.forgetCatalogue()
	c.cfg.Conversation = ""
	c.load(first, "more than two members")
}
