package importer

import (
	"context"
	"fmt"
	"reflect"
	"strings"
	"testing"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/client/clienttest"
	"github.com/vipkv/vipkv/proto/rpcerr"
)

// rowsBy returns a message of the conversation c for each author. Their ids, which are also their seconds, count from first.
func rowsBy(first int, authors string) files {
	file := table
	for i, author := range strings.Fields(authors) {
		file += fmt.Sprintf("acme,c,%s,%d,%d,hi\n", author, first+i, 1700000000+first+i)
	}
	return files{"m.csv": file}
}

// channelWith returns an export of the private channel c, with one message of its first member.
func channelWith(second int, members ...string) files {
	return files{"groups.json": `[{"id":"G1","name":"c","members":["` + strings.Join(members, `","`) + `"]}]`,
		"c/2023-11-14.json": dayOf(members[0], second)}
}

func newMembersCase(t *testing.T) *importCase {
	c := newExportCase(t)
	c.cfg.Members, c.cfg.Credentials["acme"] = true, c.cluster.Tenant("acme")
	return c
}

func (c *importCase) remove(users ...string) {
	must(c.client("acme").SetMembers(c.t.Context(), "c", client.MemberChanges{Remove: users}))
}

func (c *importCase) admit(user string) {
	must(c.client("acme").SetMembers(c.t.Context(), "c", client.MemberChanges{Set: []client.Member{{User: user}}}))
}

func (c *importCase) send(user string) {
	must(c.client("acme").Send(c.t.Context(), "c", user, client.Record{Body: []byte("live")}, client.SendOptions{}))
}

// forgetState leaves the conversation c as release 0.6.0 has imported it.
func (c *importCase) forgetState() {
	must(c.client("acme").Delete(c.t.Context(), []byte(statePrefix+"c"), client.DeleteOptions{}))
}

// expectMembers imports a file, after a dry run that must announce the same. want has the members of the conversation c with their
// unread counts, and then the users whom the summary names.
func (c *importCase) expectMembers(export files, want string) {
	c.t.Helper()
	named := func(s Summary) (words []string) {
		for i, l := range []Memberships{s.KeptOut, s.Left, s.Removed} {
			for _, m := range l.List {
				words = append(words, []string{"out=", "left=", "removed="}[i]+m.User)
			}
		}
		return words
	}
	c.cfg.DryRun = true
	planned := c.load(export, "")
	c.cfg.DryRun = false
	done := c.load(export, "")
	if planned.Members != done.Members || !reflect.DeepEqual(named(planned), named(done)) {
		c.t.Errorf("planned %+v\ndone %+v", planned, done)
	}
	var words []string
	page := must(c.client("acme").MembersPage(c.t.Context(), "c", client.MembersOptions{}))
	for _, m := range page.Members {
		words = append(words, fmt.Sprint(m.User, ":", m.Unread(page.Head)))
	}
	if got := strings.Join(append(words, named(done)...), " "); got != want {
		c.t.Errorf("got %s, want %s", got, want)
	}
}

func TestRemovedAuthorStaysOut(t *testing.T) {
	for _, withState := range []bool{true, false} {
		c := newMembersCase(t)
		c.cfg.Continue = false
		c.expectMembers(rowsBy(1, "ada eve"), "ada:0 eve:0")
		if c.remove("eve"); !withState {
			c.forgetState()
		}
		c.expectMembers(rowsBy(1, "ada eve kim"), "ada:0 kim:0 out=eve")
		c.cfg.Continue = true
		c.expectMembers(rowsBy(4, "eve"), "ada:0 kim:0 out=eve")
		c.remove("ada", "kim")
		c.expectMembers(rowsBy(5, "ada"), "out=ada")
		c.cfg.Readmit = true
		c.expectMembers(rowsBy(5, "ada"), "ada:0")
	}
}

func TestRemovedReaderStaysOut(t *testing.T) {
	for _, withState := range []bool{true, false} {
		c := newMembersCase(t)
		c.expectMembers(channelWith(1, "U1", "U2", "U3"), "U1:0 U2:0 U3:0")
		must(c.client("acme").EraseUser(t.Context(), "U3", client.EraseOptions{}))
		if c.remove("U2"); !withState {
			c.forgetState()
		}
		c.expectMembers(channelWith(2, "U4", "U1", "U2", "U3"), "U1:0 U4:0 out=U2 out=U3")
		c.expectMembers(channelWith(3, "U2", "U1", "U4", "U5"), "U1:0 U4:0 U5:0 out=U2")
	}
}

func TestUsersWhoHaveLeftAreNamedOrRemoved(t *testing.T) {
	c := newMembersCase(t)
	c.load(channelWith(1, "U1", "U2"), "[]")
	c.admit("guest")
	c.expectMembers(channelWith(2, "U1", "U3"), "U1:0 U2:1 U3:0 guest:1 left=U2")
	c.cfg.RemoveLeft = true
	c.expectMembers(channelWith(2, "U1", "U3"), "U1:0 U3:0 guest:1 removed=U2")
	c.expectMembers(channelWith(1, "U1", "U2"), "U1:0 U3:0 guest:1 out=U2") // the older export
	c.admit("U2")
	c.expectMembers(channelWith(3, "U1", "U3"), "U1:0 U2:1 U3:0 guest:2 left=U2")
}

func TestMessagesShowWhoHasLeft(t *testing.T) {
	c := newMembersCase(t)
	c.load(telegramFiles(chatOf("c", "private_group", 5, said(1, 1, "a"), saidBy("Bob", said(2, 2, "b")), said(3, 3, "c"))), "[]")
	const removal = `{"id":4,"type":"service","date_unixtime":"1700000004","actor":"Ada","actor_id":"user1","action":"remove_members","members":["Bob",null]}`
	c.expectMembers(telegramFiles(chatOf("c", "private_group", 5, removal)), "user1:0 user2:1 user3:0 left=user2")

	c = newMembersCase(t)
	c.load(files{"c/2023-11-14.json": dayOf("U1", 1)}, "[]")
	c.expectMembers(files{"c/2023-11-15.json": "[" + slackMessage("U1", 2, "bye", `,"subtype":"group_leave"`) + "]"}, "U1:1 left=U1")
}

func saidBy(name, message string) string { return fmt.Sprintf(`{"from":%q,%s`, name, message[1:]) }

func TestUnreadLiveMessageStaysUnread(t *testing.T) {
	for _, next := range []files{rowsBy(3, "bob kim eve"), rowsBy(1, "ada bob bob kim eve")} {
		c := newMembersCase(t)
		c.cfg.streamsMax, c.cfg.Parallel, c.cfg.Batch = 1, 1, 1
		next["m.csv"] += "acme,parks-c,ada,1,1700000000,hi\n"
		c.load(rowsBy(1, "ada bob"), "[]")
		c.admit("eve")
		c.send("eve")
		c.remove("eve")
		c.send("ada")
		c.load(next, "count as unread too")
		c.expectMembers(next, "ada:0 bob:5 kim:0 out=eve")
	}
}

// Wherever an import into a conversation of the application ends, the next run completes it.
func TestInterruptedImportFinishesMembersAndCursors(t *testing.T) {
	for _, method := range []string{"SetMembers", "MarkRead", "Put"} {
		c := newMembersCase(t)
		must(c.client("acme").SetMembers(t.Context(), "c", client.MemberChanges{Set: []client.Member{{User: "ada"}, {User: "bob"}}, Record: &client.Record{}}))
		c.send("ada")
		for i, want := range []string{"ada:0 bob:5 new0:0", "ada:0 bob:8 new0:0 new1:0"} {
			c.cluster.Before(func(_ context.Context, call clienttest.Call) error {
				if call.Method == method {
					return rpcerr.Invalid("user", "the import ends here")
				}
				return nil
			})
			export := rowsBy(1+3*i, fmt.Sprint("ada bob new", i))
			if _, err := c.runFolder(folderOf(export)); err == nil {
				t.Fatal("was not interrupted at", method)
			}
			c.cluster.Before(nil)
			c.expectMembers(export, want)
		}
	}
}

func TestFirstNoticeLeavesNoHistoryUnread(t *testing.T) {
	c := newMembersCase(t)
	must(c.client("acme").SetMembers(t.Context(), "c", client.MemberChanges{Set: []client.Member{{User: "ada"}}, Record: &client.Record{}}))
	c.expectMembers(rowsBy(1, "ada bob"), "ada:0 bob:0")
}

func TestDeletedTitleStaysAway(t *testing.T) {
	c := newMembersCase(t)
	c.load(channelWith(1, "U1"), "[]")
	must(c.client("acme").Annotate(t.Context(), "c", "", 0, nil, client.AnnotateOptions{}))
	c.load(channelWith(2, "U1"), "[]")
	c.expectAnnotations("c", "")
}

func TestTruncatedMessagesStayAway(t *testing.T) {
	for _, times := range []Times{TimesOfImport, TimesOriginal} {
		c := newMembersCase(t)
		c.cfg.Times = times
		c.load(rowsBy(1, "a a a"), "[]")
		must(c.client("acme").Truncate(t.Context(), "c", 3))
		c.expect(rowsBy(1, "a a a a")["m.csv"], 1, 3, 2)
		must(c.client("acme").Truncate(t.Context(), "c", 5))
		c.expectMismatch(rowsBy(3, "a a a")["m.csv"], "the record was truncated")
		c.cfg.AssumeImported = true
		c.expect(rowsBy(3, "a a a")["m.csv"], 1, 2, 2)
		c.expect(rowsBy(6, "a")["m.csv"], 1, 0, 0)
	}
}

func TestDeletedConversationIsMadeAnewWithItsMembers(t *testing.T) {
	c := newMembersCase(t)
	c.load(channelWith(1, "U1"), "[]")
	c.remove("U1")
	must(c.client("acme").DeleteStream(t.Context(), "c", nil))
	c.cfg.DryRun, c.cfg.ReimportDeleted = true, true
	c.load(channelWith(1, "U1"), "is made anew")
	c.expectMembers(channelWith(1, "U1"), "U1:0")
	c.expectAnnotations("c", `{"title":"c"}`)
}

func TestConcurrentImportsKeepEachOthersState(t *testing.T) {
	c := newMembersCase(t)
	s := &stream{cfg: &c.cfg, name: "c"}
	s.tenantState = must((&importer{Config: c.cfg, tenants: map[string]tenantState{}}).tenant(t.Context(), "acme", false))
	for i := range uint64(2) {
		st := emptyState()
		st.seq, st.users[userHash(2*i)] = 9-i, true
		must(0, s.saveState(t.Context(), message{}, st))
	}
	if st := must(s.readState(t.Context())); len(st.users) != 2 || st.seq != 9 {
		t.Errorf("%+v", st)
	}
	full := emptyState()
	for user := userHash(0); full.remember(user, true); {
		user += 2
	}
	must(0, s.saveState(t.Context(), message{}, full))
}

func FuzzState(f *testing.F) {
	f.Add((&importState{reach: reach{3, 4}, titled: true, users: map[userHash]bool{2: true, 8: false}}).encode())
	f.Fuzz(func(t *testing.T, b []byte) {
		if st := parseState(b); st != nil && !reflect.DeepEqual(parseState(st.encode()), st) {
			t.Errorf("%+v changes when it is stored", st)
		}
	})
}
