package importer

import (
	"fmt"
	"testing"

	"github.com/vipkv/vipkv/kv/client"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

func TestDeletedConversationStaysDeleted(t *testing.T) {
	c := newMembersCase(t)
	c.cfg.streamsMax, c.cfg.Parallel, c.cfg.Batch = 1, 1, 1
	c.load(rowsBy(1, "ada eve"), "[]")
	c.remove("ada", "eve")
	must(c.client("acme").DeleteStream(t.Context(), "c", nil))
	next := rowsBy(1, "ada eve")
	next["m.csv"] += "acme,parks-c,ada,1,1700000000,hi\nacme,c,kim,3,1700000003,hi\n"
	for i := range 4 {
		c.cfg.DryRun, c.cfg.Continue = i < 2, i%2 == 0
		if got := c.load(next, "[]"); got.Messages != 4 || got.Skipped != 3 || fmt.Sprint(got.Deleted) != "{1 [{acme c }]}" {
			t.Errorf("%+v", got)
		}
	}
	if got := c.load(channelWith(4, "ada"), "[]"); got.Skipped != 1 || got.Example != (Example{}) {
		t.Errorf("%+v", got)
	}
	c.expectRooms(map[string]string{"c": "0", "parks-c": "1 ada"})
}

func TestRoleThatCannotWriteTheState(t *testing.T) {
	for _, prefix := range []string{"c", ""} {
		c := newRoleCase(t, prefix, vipkvpb.Action_ACTION_READ, vipkvpb.Action_ACTION_APPEND, vipkvpb.Action_ACTION_AMEND, vipkvpb.Action_ACTION_DELETE)
		c.cfg.Members = true
		c.load(rowsBy(1, "ada eve"), "may not know who was removed")
		c.remove("eve")
		c.expectMembers(rowsBy(3, "eve kim"), "ada:0 kim:0 out=eve")
		if prefix != "" {
			continue
		}
		// The role can read the state that another credential has left.
		narrow := c.cfg.Credentials["acme"]
		clear(c.cfg.Credentials)
		c.load(rowsBy(5, "ada"), "[]")
		c.remove("ada", "kim")
		must(c.client("acme").DeleteStream(t.Context(), "c", nil))
		c.cfg.Credentials["acme"] = narrow
		c.load(rowsBy(5, "ada"), "[]")
		c.cfg.ReimportDeleted = true
		_, err := c.runFolder(folderOf(rowsBy(5, "ada")))
		if kind, hint := explain(err); kind != Denied || hint != removeSaved {
			t.Errorf("%v; %s", err, hint)
		}
	}
}

func TestTruncatedMessagesStayAwayWithoutAState(t *testing.T) {
	c := newExportCase(t)
	c.cfg.Batch = 1
	forget := func() { must(c.client("acme").Delete(t.Context(), []byte(reachPrefix+"c"), client.DeleteOptions{})) }
	c.load(rowsBy(1, "a a a"), "[]")
	forget()
	must(c.client("acme").Truncate(t.Context(), "c", 3))
	c.expect(rowsBy(1, "a a a a")["m.csv"], 1, 3, 2)
	c.load(rowsBy(5, "a"), "[]")

	older := rowsBy(0, "a")["m.csv"]
	c.expectMismatch(older, "the record was truncated")
	c.cfg.ReimportDeleted = true
	c.expect(older, 1, 0, 0)

	c.cfg.ReimportDeleted = false
	must(c.client("acme").Truncate(t.Context(), "c", 7))
	forget()
	c.load(rowsBy(6, "a"), "does not show whether it had this message")
}

func TestLateMessageIsNotTakenForTruncated(t *testing.T) {
	c := newMembersCase(t)
	c.load(rowsBy(1, "a a"), "[]")
	c.load(rowsBy(4, "a"), "[]")
	must(c.client("acme").Truncate(t.Context(), "c", 2))
	c.expect(rowsBy(3, "a a a")["m.csv"], 2, 1, 0)
}

func TestImportWithoutMembersUndoesNoDeletion(t *testing.T) {
	c := newExportCase(t)
	c.cfg.streamsMax, c.cfg.Parallel, c.cfg.Batch = 1, 1, 1
	file := rowsBy(1, "a a")["m.csv"] + "acme,parks-c,a,1,1700000000,hi\nacme,c,a,3,1700000003,hi\n"
	c.expect(file, 4, 0, 0)
	must(c.client("acme").Truncate(t.Context(), "c", 4))
	c.expectMismatch(file, "truncated")
	c.cfg.AssumeImported = true
	c.expect(rowsBy(1, "a a a a")["m.csv"], 1, 3, 3)

	for _, name := range []string{"c", "parks-c"} {
		must(c.client("acme").DeleteStream(t.Context(), name, nil))
	}
	for i := range 4 {
		c.cfg.Members, c.cfg.Continue = i < 2, i%2 == 0
		if got := c.load(files{"m.csv": file}, "[]"); got.Skipped != 4 || got.Appended != 0 || len(got.Deleted.List) != 2 {
			t.Errorf("%+v", got)
		}
	}
	c.cfg.ReimportDeleted = true
	c.expect(file, 4, 0, 0)
	c.cfg.ReimportDeleted, c.cfg.Members = false, true
	c.expectMembers(files{"m.csv": file}, "a:0")
}
