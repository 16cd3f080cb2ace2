package tenants

import (
	"context"
	"errors"
	"fmt"
	"os"
	"runtime/debug"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/kv/operate/importer"
	"github.com/vipkv/vipkv/proto/printable"
)

const importHelp = `Imports chat history: an export of Slack or Telegram, or messages as JSON or CSV. The format is
recognised by the content, and a file may be compressed with gzip.

For Slack, give the ZIP archive or its folder, and for Telegram result.json. Both need --tenant.
Their conversations get senders and members, and the records keep their original times.
A chat is known by its id: it continues after a renaming, and chats of one name stay apart.

Any other file has one JSON object on each line, or a JSON array of objects, or CSV with a
header. Each conversation becomes a stream, with its messages in the order of the file. These
fields are required, and --map says what the file calls them:

  tenant        name of the tenant, which is created if it does not exist; or give --tenant
  conversation  name of the stream; or give --conversation
  from, text    strings; together with ts, they are stored as JSON in the record's body.
                from is also the record's sender, so conversation erase-user reaches it
  client_id     unique in its conversation; or give --make-ids
  ts            seconds since 1970, or a time such as 2026-12-27T09:29:34Z or 2026/12/27 9:29

With --members, the authors become members, and have the conversations in their inboxes.
With --times original, reads by time and retention go by ts, which must not go backwards in a
conversation. --sort orders the messages by ts, as a file with the newest first needs.
--dry-run lists the bad lines, and warns if retention would delete messages.

The command needs the admin credential. With --credentials FILE, it saves the tenants' credentials
in FILE, and later runs reuse them. Without this flag, each run creates a new credential for each
tenant. Other commands take one of them as --credential @FILE:TENANT.

A tenant that does not exist is filled much faster, after the whole file is read, and serves
only once it is complete. That needs space in TMPDIR, and does not apply to a pipe.

If the import was interrupted, run it again. Message n of a conversation is record n of its
stream: the command compares the messages that the stream has, and appends the rest. For a file
that continues the conversations, such as the next day's export, give --continue.
Members who were removed since an earlier import stay out, and unread messages stay unread.

With --format export, the file is one that vipkv export has written. It is loaded into the new
tenant that --as names, which serves only once it is complete.`

const importExample = `  vipkv import --file slack-export.zip --tenant acme --credentials tenants.json
  vipkv import --file messages.jsonl --members --times original --credentials tenants.json
  vipkv import --file chat.csv --tenant acme --conversation support --encoding gbk \
    --map 'from=Author,client_id=ID,ts=Sent,text=Content' --time-zone Asia/Shanghai --dry-run`

// importHeapBytes is the size at which the garbage collector works harder. An import needs less, whatever its input.
const importHeapBytes = 192 << 20

func newImport(a *cli.App) *cobra.Command {
	var flags importFlags
	var cfg importer.Config
	c := &cobra.Command{
		Use: "import --file F", Short: "Import chat history from Slack, Telegram, JSON or CSV", Long: importHelp,
		Example: importExample, Args: cli.ArgsBetween(0, 0),
		RunE: func(c *cobra.Command, _ []string) error {
			if err := flags.apply(&cfg, c.Flags().Changed); err != nil {
				return err
			}
			if !c.Flags().Changed("timeout") {
				a.Timeout = time.Minute // a bulk load must survive an election or the restart of a node
			}
			if flags.format == "export" {
				return importExport(a, c, flags, cfg.DryRun)
			}
			return runImport(c.Context(), a, flags, cfg)
		},
	}
	flags.register(c.Flags(), &cfg)
	return c
}

func runImport(ctx context.Context, a *cli.App, flags importFlags, cfg importer.Config) error {
	from, name := importSource{file: a.In}, cli.InputName(flags.file)
	if flags.file != "-" {
		f, err := os.Open(flags.file)
		if err != nil {
			return err
		}
		defer f.Close()
		if from, err = sourceOf(f); err != nil {
			return importFailed(name, importer.Summary{DryRun: cfg.DryRun}, err)
		}
	}
	creds, err := cli.LoadCredentials(flags.credentials)
	if err != nil {
		return err
	}
	cfg.Credentials, cfg.SaveCredential = creds.ByTenant, creds.Set
	if credential, err := a.ResolveCredential(); err != nil || credential != "" || a.Credential != "" || !cfg.DryRun {
		if cfg.Admin, err = a.Open(ctx); err != nil {
			return err
		}
		defer cfg.Admin.Close()
	}
	if a.Env("GOMEMLIMIT") == "" {
		defer debug.SetMemoryLimit(debug.SetMemoryLimit(importHeapBytes))
	}
	shown := map[string]bool{} // the importer makes one call at a time, and none after it has returned
	warn := func(w importer.Warning) {
		if text := fmt.Sprintf("warning: %s: %s", name, w); !a.JSON && !shown[text] {
			a.ShowProgress("")
			a.Note(text)
			shown[text] = true
		}
	}
	if !cfg.DryRun {
		cfg.OnWarning = warn
	}
	summary, err := importWithProgress(ctx, a, cfg, from)
	for _, w := range summary.Warnings {
		warn(w)
	}
	if len(summary.Problems) > 1 && errors.Is(err, summary.Problems[0]) {
		return badLines(name, summary.Problems, cfg.ProblemsMax)
	} else if err != nil {
		return importFailed(name, summary, err)
	}
	if summary.Messages == 0 && !a.JSON {
		a.Note("warning: " + name + " has no messages")
	}
	if !cfg.DryRun && summary.Appended+summary.Members+summary.Annotations > 0 {
		defer a.NoteReplay("NAME", "--trust-all-times")
	}
	return a.Result(summary, "%s", importText(summary)+openingCommands(a, summary.Example, flags.credentials))
}

func importText(s importer.Summary) string {
	var b strings.Builder
	appended, added, annotated, created, cleaned := "appended", "members added", "annotations written", "created tenants", "records cleaned"
	if s.DryRun {
		b.WriteString("dry run: nothing was written\n")
		appended, added, annotated, created, cleaned = "to append", "members to add", "annotations to write", "tenants to create", "records to clean"
	}
	fmt.Fprintf(&b, "messages: %d, conversations: %d, tenants: %d; %s: %d, imported before: %d\n",
		s.Messages, s.Conversations, s.Tenants, appended, s.Appended, s.Duplicates)
	if s.Members > 0 {
		fmt.Fprintf(&b, "%s: %d\n", added, s.Members)
	}
	b.WriteString(membershipsText(s))
	if s.Annotations > 0 {
		fmt.Fprintf(&b, "%s: %d\n", annotated, s.Annotations)
	}
	if s.Cleaned > 0 {
		fmt.Fprintf(&b, "%s: %d\n", cleaned, s.Cleaned)
	}
	if len(s.CreatedTenants) > 0 {
		fmt.Fprintf(&b, "%s: %s\n", created, strings.Join(s.CreatedTenants, " "))
	}
	if s.Unverified > 0 {
		fmt.Fprintf(&b, "taken as imported without a comparison: %d (their records were truncated, replaced or redacted)\n", s.Unverified)
	}
	if s.Uncompared > 0 {
		fmt.Fprintf(&b, "not compared with the cluster: %d (that needs the admin credential, and the tenants' in --credentials)\n", s.Uncompared)
	}
	return b.String()
}

// membershipsText names the conversations and users on which the file and the tenant disagree.
func membershipsText(s importer.Summary) string {
	const shownMax = 20
	var b strings.Builder
	list := func(l importer.Memberships, heading string) {
		if l.Count > 0 {
			fmt.Fprintf(&b, heading+"\n", l.Count)
		}
		for _, m := range l.List[:min(len(l.List), shownMax)] {
			name := cli.Quote([]byte(m.Conversation))
			if m.User != "" {
				name = cli.Quote([]byte(m.User)) + " in " + name
			}
			fmt.Fprintf(&b, "  %s of tenant %s\n", name, m.Tenant)
		}
		if l.Count > shownMax {
			fmt.Fprintf(&b, "  and %d more; --json lists up to 10,000\n", l.Count-shownMax)
		}
	}
	list(s.Deleted, "deleted conversations whose messages are skipped: %d (--reimport-deleted makes them anew)")
	list(s.KeptOut, "former members who stay out: %d (--readmit adds them)")
	list(s.Left, "members who have left the exported chat, but can still read it here: %d (--remove-left removes those whom an import has added)")
	if s.DryRun {
		list(s.Removed, "members to remove: %d")
	} else {
		list(s.Removed, "members removed: %d")
	}
	return b.String()
}

// badLines returns the error of a dry run that has found several bad lines, of at most limit. The first decides the exit code.
func badLines(file string, problems []*importer.Error, limit int) error {
	code, hint := cli.Explain(importFailed(file, importer.Summary{DryRun: true}, problems[0]))
	var b strings.Builder
	for _, p := range problems {
		b.WriteString("\n" + printable.Line(p.Message))
	}
	if len(problems) >= limit {
		b.WriteString("\nthere may be more; --max-errors raises the limit")
	}
	return cli.Failf(code, hint, "dry run: %s has %d bad lines:%s", file, len(problems), &b)
}

// importFailed adds to an error the file's name, and what the import has written. It keeps the error's exit code and hint.
func importFailed(file string, s importer.Summary, err error) error {
	code, hint := cli.Explain(err)
	if e, ok := errors.AsType[*importer.Error](err); ok {
		code, hint = map[importer.Kind]int{
			importer.Malformed: cli.ExitOther, importer.Invalid: cli.ExitUsage, importer.Mismatch: cli.ExitConflict,
			importer.Unconfirmed: cli.ExitUnavailable, importer.Ambiguous: cli.ExitAmbiguous, importer.Denied: cli.ExitDenied,
		}[e.Kind], e.Hint
		if s.DryRun && hint == importer.RepairHint {
			hint = "vipkv import --help describes the file"
		}
	}
	if errors.Is(err, context.Canceled) {
		err = errors.New("interrupted")
	}
	if s.DryRun {
		return cli.Failf(code, hint, "dry run: %s: %w", file, err)
	}
	if hint == "" && code != cli.ExitUsage { // running the import again would not fix a usage error
		hint = "run the import again: it continues where it stopped"
	}
	created := ""
	if len(s.CreatedTenants) > 0 {
		created = " (created tenants: " + strings.Join(s.CreatedTenants, " ") + ")"
	}
	return cli.Failf(code, hint, "import stopped after %d appended messages%s: %s: %w", s.Appended, created, file, err)
}
