package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"
	_ "time/tzdata" // for --time-zone on machines without a zone database

	"github.com/spf13/cobra"

	"github.com/vipkv/vipkv/kv/operate/importer"
)

const importHelp = `Imports messages from a file. Each conversation becomes a stream, with its
messages in the order of the file. The file has one JSON object on each line, or a JSON array
of objects, or CSV with a header. It can be compressed with gzip. These fields are required:

  tenant        name of the tenant, which is created if it does not exist
  conversation  name of the stream
  from, text    strings; together with ts, they are stored as JSON in the record's body
  client_id     unique in its conversation
  ts            seconds since 1970, or a time such as 2026-12-27T09:29:34Z

The command needs the admin credential. With --credentials FILE, it saves the tenants' credentials
in FILE, and later runs reuse them. Without this flag, each run creates a new credential for each
tenant.

If the import was interrupted, run it again. Message n of a conversation is record n of its
stream: the command compares the messages that the stream has, and appends the rest. For a file
that continues the conversations, such as the next day's export, give --continue.

With --format export, the file is one that vipkv export has written. It is loaded into the new
tenant that --as names, which serves only once it is complete.`

// importFlags are the flags of vipkv import that are not fields of importer.Config.
type importFlags struct{ file, credentials, extra, zone, format, as, keyService string }

func newImport(a *app) *cobra.Command {
	var flags importFlags
	var cfg importer.Config
	c := &cobra.Command{
		Use: "import --file F", Short: "Append messages from a file (needs the admin credential)", Long: importHelp,
		Args: argsBetween(0, 0),
		RunE: func(c *cobra.Command, _ []string) error {
			if err := flags.apply(&cfg); err != nil {
				return err
			}
			if !c.Flags().Changed("timeout") {
				a.timeout = time.Minute // a bulk load must survive an election or the restart of a node
			}
			if flags.format == "export" {
				return a.importExport(c, flags, cfg.DryRun)
			}
			return a.runImport(c.Context(), flags, cfg)
		},
	}
	f := c.Flags()
	f.StringVar(&flags.file, "file", "", "the file to import, or - for standard input")
	f.StringVar(&flags.credentials, "credentials", "",
		"file for the tenants' credentials (JSON, created with mode 0600)")
	f.StringVar(&flags.format, "format", "messages", "what the file has: messages, or an export")
	f.StringVar(&flags.as, "as", "", "with --format export: the name of the new tenant")
	f.StringVar(&flags.keyService, "key-service", "", "with --format export: the service for the new tenant's keys (default: keyfile)")
	f.BoolVar(&cfg.DryRun, "dry-run", false, "check the file and say what an import would do, without writing")
	f.BoolVar(&cfg.Continue, "continue", false, "append the messages whose client ids the streams do not have")
	f.BoolVar(&cfg.AssumeImported, "assume-imported", false,
		"take messages as imported if their records were truncated, replaced or redacted")
	f.StringVar(&flags.extra, "extra", "refuse", "what to do with further fields: refuse, keep (in the body) or drop")
	f.StringVar(&flags.zone, "time-zone", "", "zone of times that name none, such as UTC or Europe/Paris")
	f.IntVar(&cfg.Batch, "batch", 64,
		"maximum number of records in one append; an append is also limited to 256 KiB")
	f.IntVar(&cfg.Parallel, "parallel", 16,
		"number of conversations that are imported at the same time")
	return c
}

// apply checks the flags, and completes cfg from them.
func (f importFlags) apply(cfg *importer.Config) (err error) {
	if f.file == "" {
		return usagef("vipkv import --help describes the file", "--file is missing")
	}
	if f.format != "messages" && f.format != "export" {
		return usagef("messages or export; JSON and CSV are told apart by the content", "--format: unknown choice %q", f.format)
	}
	if f.keyService != "" && f.format != "export" {
		return usagef("create the tenants first, with vipkv tenant create --key-service", "--key-service needs --format export")
	}
	if f.as != "" && f.format != "export" {
		return usagef("", "--as needs --format export")
	}
	if cfg.Batch < 1 || cfg.Batch > 10_000 || cfg.Parallel < 1 || cfg.Parallel > 1024 {
		return usagef("", "--batch must be 1 to 10000, --parallel 1 to 1024")
	}
	var ok bool
	choices := map[string]importer.Extra{"refuse": importer.ExtraRefuse, "keep": importer.ExtraKeep, "drop": importer.ExtraDrop}
	if cfg.Extra, ok = choices[f.extra]; !ok {
		return usagef("refuse, keep or drop", "--extra: unknown choice %q", f.extra)
	}
	if f.zone != "" {
		if cfg.Zone, err = time.LoadLocation(f.zone); err != nil {
			return usagef("UTC, Local, or a name such as Europe/Paris", "--time-zone: %w", err)
		}
	}
	return nil
}

func (a *app) runImport(ctx context.Context, flags importFlags, cfg importer.Config) error {
	in, bytes := a.in, int64(0)
	if flags.file != "-" {
		f, err := os.Open(flags.file)
		if err != nil {
			return err
		}
		defer f.Close()
		if info, err := f.Stat(); err == nil {
			bytes = info.Size()
		}
		in = f
	}
	creds, err := loadCredentials(flags.credentials)
	if err != nil {
		return err
	}
	cfg.Credentials, cfg.SaveCredential = creds.byTenant, creds.set
	if credential, err := a.resolveCredential(); err != nil || credential != "" || a.credential != "" || !cfg.DryRun {
		if cfg.Admin, err = a.open(ctx); err != nil {
			return err
		}
		defer cfg.Admin.Close()
	}
	summary, err := a.importWithProgress(ctx, cfg, in, bytes)
	if !a.json {
		for _, w := range summary.Warnings {
			a.note(fmt.Sprintf("warning: %s: %s", inputName(flags.file), w))
		}
		if err == nil && summary.Messages == 0 {
			a.note("warning: " + inputName(flags.file) + " has no messages")
		}
	}
	if err != nil {
		return importFailed(inputName(flags.file), summary, err)
	}
	return a.result(summary, "%s", importText(summary))
}

func importText(s importer.Summary) string {
	var b strings.Builder
	appended, created := "appended", "created tenants"
	if s.DryRun {
		b.WriteString("dry run: nothing was written\n")
		appended, created = "to append", "tenants to create"
	}
	fmt.Fprintf(&b, "messages: %d, conversations: %d, tenants: %d; %s: %d, imported before: %d\n",
		s.Messages, s.Conversations, s.Tenants, appended, s.Appended, s.Duplicates)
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

// importFailed adds to an error the file's name, and what the import has written. It keeps the error's exit code and hint.
func importFailed(file string, s importer.Summary, err error) error {
	code, hint := explain(err)
	if e, ok := errors.AsType[*importer.Error](err); ok {
		code, hint = map[importer.Kind]int{
			importer.Malformed: exitOther, importer.Invalid: exitUsage, importer.Mismatch: exitConflict,
			importer.Unconfirmed: exitUnavailable, importer.Ambiguous: exitAmbiguous, importer.Denied: exitDenied,
		}[e.Kind], e.Hint
		if s.DryRun && e.Kind == importer.Malformed {
			hint = "vipkv import --help describes the file"
		}
	}
	if errors.Is(err, context.Canceled) {
		err = errors.New("interrupted")
	}
	if s.DryRun {
		return failf(code, hint, "dry run: %s: %w", file, err)
	}
	if hint == "" && code != exitUsage { // running the import again would not fix a usage error
		hint = "run the import again: it continues where it stopped"
	}
	created := ""
	if len(s.CreatedTenants) > 0 {
		created = " (created tenants: " + strings.Join(s.CreatedTenants, " ") + ")"
	}
	return failf(code, hint, "import stopped after %d appended messages%s: %s: %w", s.Appended, created, file, err)
}
