package upgrade_test

import (
	"path/filepath"
	"strings"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/version"
)

// refuseThreads checks that nothing stores a label or a private state, or ignores a filter, before the upgrade is finished.
func (s *scenario) refuseThreads() {
	ctx, cl, quiet := s.t.Context(), s.userClient(), client.Record{Quiet: true}
	for name, err := range map[string]error{
		"Send":    errorOf(cl.Send(ctx, "visits", "ada", quiet, client.SendOptions{})),
		"Import":  errorOf(cl.Import(ctx, "visits", []client.Record{quiet}, client.AppendOptions{})),
		"History": errorOf(cl.HistoryPage(ctx, "visits", "ada", client.HistoryOptions{Replies: true})),

		"SetState":       errorOf(cl.SetState(ctx, "visits", "ada", client.StateChange{Muted: new(true)})),
		"MarkThreadRead": cl.MarkThreadRead(ctx, "visits", "ada", 0, 1),
		"Commit":         errorOf(cl.Commit(ctx, client.Transaction{Sends: []client.Send{{Stream: "visits", User: "ada"}}})),
	} {
		if err == nil || !strings.Contains(err.Error(), "vipkv upgrade finish") {
			s.t.Errorf("%s before the end of the upgrade: %v", name, err)
		}
	}
}

// useThreads checks that the release's commands read replies as plain messages, that its backup job keeps their labels, and that it
// makes no tenant and no export without them.
func (s *scenario) useThreads(released version.Version) {
	if released >= version.Threads || released < version.Push {
		return
	}
	ctx, admin := s.t.Context(), s.userClient().WithCredential(s.operator.credential).Admin()
	_, credential, err := admin.CreateTenant(ctx, "forum")
	must(s.t, err)
	cl, user, oldUser := s.userClient().WithCredential(credential), s.operator, s.oldUser
	user.credential, oldUser.credential = credential, credential
	must(s.t, errorOf(cl.SetMembers(ctx, "help", client.MemberChanges{Record: &client.Record{}, Set: []client.Member{{User: "ada"}}})))
	oldUser.expect(0, "", "export", "--file", filepath.Join(s.t.TempDir(), "plain.ndjson"))
	reply := client.Record{Body: []byte("try again"), Quiet: true, Labels: []string{client.ThreadLabel(1)}}
	must(s.t, errorOf(cl.Send(ctx, "help", "ada", reply, client.SendOptions{})))
	oldUser.expect(0, "try again", "conversation", "history", "help", "--user", "ada")

	dir := s.t.TempDir()
	to, file := "dir:"+filepath.Join(dir, "backup"), filepath.Join(dir, "forum.ndjson")
	for range 2 { // the second run reads the manifest of the first
		s.oldOperator.expect(0, "", "backup", "run", "--tenant", "forum", "--to", to)
	}
	s.oldOperator.expect(exitOther, "use a newer vipkv", "restore", "--tenant", "forum", "--as", "old-forum", "--from", to)
	s.oldOperator.expect(exitConflict, "use a newer vipkv", "tenant", "clone", "forum", "--as", "cloned-forum")
	s.operator.expect(0, "", "restore", "--tenant", "forum", "--as", "new-forum", "--from", to)
	made, err := admin.CreateCredential(ctx, client.Owner{Tenant: "new-forum"}, "")
	must(s.t, err)
	page, err := cl.WithCredential(made.Credential).HistoryPage(ctx, "help", "ada", client.HistoryOptions{Replies: true})
	if must(s.t, err); page.Thread(1).Replies != 1 {
		s.t.Errorf("the restored threads are %v", page.Threads)
	}
	if released >= version.Branches { // older exports cannot be told from other readers
		for _, oldUser.credential = range []string{credential, made.Credential} {
			oldUser.expect(exitConflict, "use a newer vipkv", "export", "--file", file)
		}
	}
	user.expect(0, "", "export", "--file", file)
	s.oldOperator.expect(exitOther, "labels", "import", "--format", "export", "--dry-run", "--file", file)
}
