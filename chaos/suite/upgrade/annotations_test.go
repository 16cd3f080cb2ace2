package upgrade_test

import (
	"bufio"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/version"
)

const (
	// exportWithAnnotations is the sample of an export with annotations.
	exportWithAnnotations = "../../../kv/operate/export/testdata/v4.ndjson"
	chatWithReaction      = `{"name":"Early","type":"private_group","id":1,"messages":[{"id":1,"type":"message","date_unixtime":"1700000000",
		"from_id":"user1","text":"hi","reactions":[{"type":"emoji","emoji":"👍","count":1,"recent":[{"from_id":"user2"}]}]}]}`
)

// refuseAnnotations checks that nothing stores an annotation before the upgrade is finished.
func (s *scenario) refuseAnnotations(released version.Version) {
	for _, o := range []client.AnnotateOptions{{}, {Imported: true}} {
		_, err := s.userClient().Annotate(s.t.Context(), "visits", "ada", 1, []byte("👍"), o)
		if err == nil || !strings.Contains(err.Error(), "vipkv upgrade finish") {
			s.t.Errorf("Annotate with %+v before the end of the upgrade: %v", o, err)
		}
	}
	if released < version.Push {
		return
	}
	file, err := filepath.Abs(exportWithAnnotations)
	must(s.t, err)
	s.operator.expect(exitConflict, "vipkv upgrade finish", "import", "--format", "export", "--file", file, "--as", "early-annotations")
	file = filepath.Join(s.t.TempDir(), "result.json")
	must(s.t, os.WriteFile(file, []byte(chatWithReaction), 0o600))
	s.operator.expect(0, "the reactions stay in the body", "--json", "import", "--file", file, "--tenant", "chat", "--credentials", file+".tenants")
}

// useAnnotations annotates a conversation that the release's SDK and commands use. They must work as if it had no annotations.
func (s *scenario) useAnnotations(released version.Version) {
	ctx, cl := s.t.Context(), s.userClient()
	annotate := func(user string, seq uint64, value string) {
		must(s.t, errorOf(cl.Annotate(ctx, "party", user, seq, []byte(value), client.AnnotateOptions{})))
	}
	must(s.t, errorOf(cl.SetMembers(ctx, "party", client.MemberChanges{Record: &client.Record{Body: []byte("welcome")},
		Set: []client.Member{{User: "fan"}, {User: "guest"}, {User: "host"}}})))
	annotate("", 0, "title")
	annotate("fan", 1, "👍")
	s.oldUser.expect(0, "welcome", "stream", "read", "party", "--last", "1")
	if released < version.Push {
		return
	}
	seen := s.onOldDevice(func() {
		annotate("", 0, "new title")
		annotate("guest", 1, "🎉")
		annotate("host", 1, "👀")
		annotate("fan", 1, "")
		s.oldUser.expect(0, "", "conversation", "erase-user", "guest", "--yes")
		s.oldUser.expect(0, "", "conversation", "send", "party", "bye", "--user", "host")
	})
	if want := "welcome (1 unread), live\nbye (2 unread), welcome (2 unread), bye (2 unread), "; seen != want {
		s.t.Errorf("the device with the release's SDK has seen %q, want %q", seen, want)
	}
	s.oldUser.expect(0, "welcome", "conversation", "history", "party", "--user", "fan")
	if released < version.Annotations {
		s.copyAnnotations()
	}
}

// onOldDevice runs testdata/device during some writes, and returns its output.
func (s *scenario) onOldDevice(write func()) string {
	cmd := exec.CommandContext(s.t.Context(), s.bin.buildProgram(s.t, "device"), s.oldUser.endpoints, s.oldUser.credential)
	cmd.Stderr = s.t.Output()
	pipe, err := cmd.StdoutPipe()
	must(s.t, err)
	must(s.t, cmd.Start())
	out := bufio.NewReader(pipe)
	caughtUp, err := out.ReadString('\n')
	must(s.t, err)
	write()
	rest, err := io.ReadAll(out)
	must(s.t, err)
	must(s.t, cmd.Wait())
	return caughtUp + string(rest)
}

// copyAnnotations checks that the release's backup job keeps annotations, and that the release makes no tenant without them.
func (s *scenario) copyAnnotations() {
	dir, user := s.t.TempDir(), s.operator
	user.credential = s.oldUser.credential
	for name, job := range map[string]cli{"by-release": s.oldOperator, "by-build": s.operator} {
		to := "dir:" + filepath.Join(dir, name)
		job.expect(0, "", "backup", "run", "--tenant", "user", "--to", to)
		s.oldOperator.expect(exitOther, "use a newer vipkv", "restore", "--tenant", "user", "--as", name, "--from", to)
		s.operator.expect(0, `"annotations":2`, "--json", "restore", "--tenant", "user", "--as", name, "--from", to)
	}
	s.oldOperator.expect(exitConflict, "use a newer vipkv", "tenant", "clone", "user", "--as", "old-clone")
	file := filepath.Join(dir, "user.ndjson")
	user.expect(0, "", "export", "--file", file)
	s.oldOperator.expect(exitOther, "version 4", "import", "--format", "export", "--dry-run", "--file", file)
}
