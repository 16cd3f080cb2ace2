package upgrade_test

import (
	"path/filepath"
	"strings"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/version"
)

// exportWithMembers is the sample of an export with conversations.
const exportWithMembers = "../../../kv/operate/export/testdata/v2.ndjson"

// userClient returns this build's SDK with the credential of the tenant user.
func (s *scenario) userClient() *client.Client {
	cl, err := s.c.Open(s.oldUser.credential)
	must(s.t, err)
	return cl
}

// refuseConversations checks that no call on conversations works before the upgrade is finished, and that copies do.
func (s *scenario) refuseConversations() {
	ctx, cl := s.t.Context(), s.userClient()
	for name, err := range map[string]error{
		"SetMembers": errorOf(cl.SetMembers(ctx, "visits", client.MemberChanges{Set: []client.Member{{User: "ada"}}})),
		"Members":    errorOf(cl.MembersPage(ctx, "visits", client.MembersOptions{})),
		"Send":       errorOf(cl.Send(ctx, "visits", "ada", client.Record{}, client.SendOptions{})),
		"MarkRead":   errorOf(cl.MarkRead(ctx, "visits", "ada", 1, client.MarkReadOptions{})),
		"History":    errorOf(cl.HistoryPage(ctx, "visits", "ada", client.HistoryOptions{})),
		"Amend":      errorOf(cl.Recall(ctx, "visits", "ada", 1)),
		"Inbox":      errorOf(cl.InboxPage(ctx, "ada", client.InboxOptions{})),
		"EraseUser":  errorOf(cl.EraseUser(ctx, "ada", client.EraseOptions{})),
	} {
		if err == nil || !strings.Contains(err.Error(), "vipkv upgrade finish") {
			s.t.Errorf("%s before the end of the upgrade: %v", name, err)
		}
	}
	if s.clusterVersion() >= version.Restores {
		file, err := filepath.Abs(exportWithMembers)
		must(s.t, err)
		s.operator.expect(exitConflict, "vipkv upgrade finish", "import", "--format", "export", "--file", file, "--as", "early")
		s.operator.expect(0, "", "tenant", "digest", "user")
	}
}

// useConversations adds members to a stream that the release has made. The release's commands must go on reading backups
// and exports. If the release has no conversations, they must refuse those that have some.
func (s *scenario) useConversations(released version.Version) {
	releaseHasBackups := released >= version.Backups
	dir, user := s.t.TempDir(), s.operator
	user.credential = s.oldUser.credential
	copyAs := func(name string) {
		s.operator.expect(0, "", "backup", "run", "--tenant", "user", "--to", "dir:"+filepath.Join(dir, name))
		user.expect(0, "", "export", "--file", filepath.Join(dir, name+".ndjson"))
	}
	copyAs("plain")
	if releaseHasBackups {
		s.oldOperator.expect(0, "", "tenant", "digest", "user")
	}

	ctx, cl := s.t.Context(), s.userClient()
	_, err := cl.SetMembers(ctx, "visits", client.MemberChanges{Set: []client.Member{{User: "ada", FirstSeq: 1}, {User: "bob"}}})
	must(s.t, err)
	sent, err := cl.Send(ctx, "visits", "bob", client.Record{Body: []byte("hello")}, client.SendOptions{})
	must(s.t, err)
	inbox, err := cl.InboxPage(ctx, "ada", client.InboxOptions{})
	if must(s.t, err); sent.Seq != uint64(s.visits+1) || inbox.Total != 1 || inbox.TotalUnread != sent.Seq {
		s.t.Errorf("after %d visits, bob has sent %+v, and ada's inbox is %+v", s.visits, sent, inbox)
	}
	s.oldUser.expect(0, "hello", "stream", "read", "visits", "--last", "1")
	if !releaseHasBackups {
		return
	}

	copyAs("members")
	if released >= version.Members {
		s.oldUser.expect(0, "", "conversation", "send", "visits", "hi", "--user", "ada")
		s.oldOperator.expect(0, "", "import", "--format", "export", "--as", "a", "--file", filepath.Join(dir, "members.ndjson"))
		s.oldOperator.expect(0, "", "tenant", "clone", "user", "--as", "b")
		byRelease := "dir:" + filepath.Join(dir, "by-release")
		s.oldOperator.expect(0, "", "backup", "run", "--tenant", "user", "--to", byRelease)
		s.oldOperator.expect(0, `"members":2`, "--json", "restore", "--tenant", "user", "--as", "c", "--from", byRelease)
		s.operator.expect(0, `"members":2`, "--json", "restore", "--tenant", "user", "--as", "d", "--from", byRelease)
		return
	}
	s.oldOperator.expect(0, "", "import", "--format", "export", "--dry-run", "--file", filepath.Join(dir, "plain.ndjson"))
	s.oldOperator.expect(exitOther, "version 2", "import", "--format", "export", "--dry-run", "--file", filepath.Join(dir, "members.ndjson"))
	s.oldOperator.expect(exitOther, "use a newer vipkv", "restore", "--tenant", "user", "--as", "a", "--from", "dir:"+filepath.Join(dir, "members"))
	s.oldOperator.expect(exitConflict, "use a newer vipkv", "tenant", "clone", "user", "--as", "b")

	// The release's job stores all rows, under a manifest of its own format. Only this build restores them.
	byRelease := "dir:" + filepath.Join(dir, "by-release")
	s.oldOperator.expect(0, "", "backup", "run", "--tenant", "user", "--to", byRelease)
	s.oldOperator.expect(exitOther, "frames of description", "restore", "--tenant", "user", "--as", "c", "--from", byRelease)
	s.operator.expect(0, `"members":2`, "--json", "restore", "--tenant", "user", "--as", "d", "--from", byRelease)
}

func errorOf[T any](_ T, err error) error { return err }
