package tenants

import (
	"strings"
	"time"
	_ "time/tzdata"

	"github.com/spf13/pflag"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/cmd/internal/cli/copies"
	"github.com/vipkv/vipkv/kv/operate/importer"
	"github.com/vipkv/vipkv/kv/tenant"
)

// importFlags are the flags of vipkv import that are not fields of importer.Config.
type importFlags struct {
	severalFiles bool // --file has named different files

	file, credentials, format, as, keyService string
	extra, zone, encoding, timeFormat, times  string
	sameName                                  string
	columns                                   []string
	memory                                    copies.LoadMemory
}

// fileFlag is --file. An ordinary flag would keep only the last of several parts, and the import would succeed without the others.
type fileFlag struct{ of *importFlags }

func (f fileFlag) String() string { return f.of.file }
func (f fileFlag) Type() string   { return "string" }

func (f fileFlag) Set(path string) error {
	f.of.severalFiles, f.of.file = f.of.severalFiles || f.of.file != "" && f.of.file != path, path
	return nil
}

// messageFlags returns the flags that do not apply to --format export.
func messageFlags() []string {
	return []string{"tenant", "conversation", "map", "encoding", "time-format", "times", "time-zone", "extra", "continue",
		"assume-imported", "same-name", "user-names", "members", "readmit", "remove-left", "sort", "make-ids", "keep-quotes", "clean",
		"reimport-deleted", "max-errors", "batch", "parallel"}
}

func (flags *importFlags) register(f *pflag.FlagSet, cfg *importer.Config) {
	f.Var(fileFlag{flags}, "file", "the file, ZIP archive or folder to import, or - for standard input")
	f.StringVar(&flags.credentials, "credentials", "",
		"file for the tenants' credentials (JSON, created with mode 0600)")
	f.StringVar(&flags.format, "format", "auto", "what the file has: messages, slack, telegram or export; auto recognises the first three")
	f.StringVar(&flags.as, "as", "", "with --format export: the name of the new tenant")
	f.StringVar(&flags.keyService, "key-service", "", "with --format export: the service for the new tenant's keys (default: keyfile)")
	flags.memory.Add(f, "with --format export: ")
	f.StringVar(&cfg.Tenant, "tenant", "", "the tenant of messages that name none")
	f.StringVar(&cfg.Conversation, "conversation", "", "the conversation of messages that name none")
	f.StringArrayVar(&flags.columns, "map", nil, "the file's names for the fields, such as 'from=Author,client_id=Message ID'")
	f.StringVar(&flags.encoding, "encoding", "utf-8", "of a file without a byte order mark, such as gbk, shift_jis or windows-1252")
	f.StringVar(&flags.timeFormat, "time-format", "", "how the file writes times, such as '%d.%m.%Y %H:%M'")
	f.StringVar(&flags.zone, "time-zone", "", "zone of times that name none, such as UTC or Europe/Paris")
	f.StringVar(&flags.times, "times", "",
		"the time for reads by time and retention: original or import (default: original for Slack and Telegram, else import)")
	f.StringVar(&flags.extra, "extra", "refuse",
		"what to do with further fields: refuse, keep (in the body) or drop; those of Slack and Telegram are never refused")
	f.BoolVar(&cfg.DryRun, "dry-run", false, "check the file and say what an import would do, without writing")
	f.IntVar(&cfg.ProblemsMax, "max-errors", 100, "with --dry-run: the number of bad lines to list")
	f.BoolVar(&cfg.Continue, "continue", false, "append the messages whose client ids the streams do not have")
	f.BoolVar(&cfg.AssumeImported, "assume-imported", false,
		"take messages as imported if their records were truncated, replaced or redacted")
	f.StringVar(&flags.sameName, "same-name", "refuse",
		"if a conversation of unknown origin has a chat's name, but seems to be another one: refuse, join or separate")
	f.BoolVar(&cfg.UserNames, "user-names", false, "store the names of all users of a Slack export as keys; erase-user does not delete these")
	f.BoolVar(&cfg.Members, "members", false, "make the authors of JSON and CSV members of their conversations")
	f.BoolVar(&cfg.Readmit, "readmit", false, "also add the members who have been removed since an earlier import")
	f.BoolVar(&cfg.RemoveLeft, "remove-left", false, "remove the imported members who have left their chat in Slack or Telegram")
	f.BoolVar(&cfg.ReimportDeleted, "reimport-deleted", false,
		"make deleted conversations anew, and with --continue append the messages that seem truncated")
	f.BoolVar(&cfg.Sort, "sort", false, "order the messages of JSON and CSV by time; needs temporary space for the whole file")
	f.BoolVar(&cfg.MakeIDs, "make-ids", false, "make client ids from the times and authors, for JSON and CSV without ids")
	f.BoolVar(&cfg.KeepQuotes, "keep-quotes", false, "store shared and forwarded messages whole; erasing their authors does not reach these")
	f.BoolVar(&cfg.Clean, "clean", false,
		"replace the bodies that an earlier import of this export has stored with other users' content, or without their text")
	f.IntVar(&cfg.Batch, "batch", 64,
		"maximum number of records in one append; an append is also limited to 256 KiB")
	f.IntVar(&cfg.Parallel, "parallel", 16,
		"number of conversations that are imported at the same time")
}

// apply checks the flags, and completes cfg from them. changed reports whether a flag was given.
func (flags *importFlags) apply(cfg *importer.Config, changed func(string) bool) error {
	if flags.file == "" {
		return cli.Usagef("vipkv import --help describes the file", "--file is missing")
	} else if flags.severalFiles {
		return cli.Usagef(importer.JoinHint, "--file names several files, but an import reads one")
	}
	var ok bool
	formats := map[string]importer.Format{"auto": importer.FormatAny, "messages": importer.FormatMessages,
		"slack": importer.FormatSlack, "telegram": importer.FormatTelegram}
	if cfg.Format, ok = formats[flags.format]; !ok && flags.format != "export" {
		return cli.Usagef("auto, messages, slack, telegram or export; JSON and CSV are told apart by the content",
			"--format: unknown choice %q", flags.format)
	}
	if flags.keyService != "" && flags.format != "export" {
		return cli.Usagef("create the tenants first, with vipkv tenant create --key-service", "--key-service needs --format export")
	}
	if changed("memory") && flags.format != "export" {
		return cli.Usagef("", "--memory needs --format export")
	}
	if flags.as != "" && flags.format != "export" {
		return cli.Usagef("--tenant names the tenant of other files", "--as needs --format export")
	}
	if cfg.Batch < 1 || cfg.Batch > 10_000 || cfg.Parallel < 1 || cfg.Parallel > 1024 || cfg.ProblemsMax < 1 || cfg.ProblemsMax > 10_000 {
		return cli.Usagef("", "--batch and --max-errors must be 1 to 10000, --parallel 1 to 1024")
	}
	if err := tenant.CheckName(cfg.Tenant); err != nil && changed("tenant") {
		return cli.Usagef("", "--tenant %q: %w", cfg.Tenant, err)
	}
	if n := len(cfg.Conversation); changed("conversation") && (n == 0 || n > 1024) {
		return cli.Usagef("", "--conversation must have 1 to 1024 bytes")
	}
	if len(flags.columns) > 0 && (cfg.Format == importer.FormatSlack || cfg.Format == importer.FormatTelegram) {
		return cli.Usagef("", "--map does not apply to --format %s", flags.format)
	}
	choices := map[string]importer.SameName{"refuse": importer.SameNameRefuse, "join": importer.SameNameJoin, "separate": importer.SameNameSeparate}
	if cfg.SameName, ok = choices[flags.sameName]; !ok {
		return cli.Usagef("refuse, join or separate", "--same-name: unknown choice %q", flags.sameName)
	}
	return flags.applyReading(cfg)
}

// applyReading completes cfg from the flags that say how to read a file.
func (flags *importFlags) applyReading(cfg *importer.Config) (err error) {
	var ok bool
	extras := map[string]importer.Extra{"refuse": importer.ExtraRefuse, "keep": importer.ExtraKeep, "drop": importer.ExtraDrop}
	if cfg.Extra, ok = extras[flags.extra]; !ok {
		return cli.Usagef("refuse, keep or drop", "--extra: unknown choice %q", flags.extra)
	}
	times := map[string]importer.Times{"": importer.TimesDefault, "original": importer.TimesOriginal, "import": importer.TimesOfImport}
	if cfg.Times, ok = times[flags.times]; !ok {
		return cli.Usagef("original or import", "--times: unknown choice %q", flags.times)
	}
	if cfg.Columns, err = importer.ParseColumns(flags.columns); err != nil {
		return cli.Usagef("for example: --map 'from=Author,client_id=Message ID'", "--map: %w", err)
	}
	if cfg.Encoding, err = importer.ParseEncoding(flags.encoding); err != nil {
		return cli.Usagef("such as gbk, gb18030, big5, shift_jis, euc-kr, windows-1251, windows-1252 or macintosh", "--encoding: %w", err)
	}
	if flags.timeFormat != "" {
		if cfg.TimeFormat, err = importer.ParseTimeFormat(strings.TrimSpace(flags.timeFormat)); err != nil {
			return cli.Usagef("write it as for strftime, such as '%d.%m.%Y %H:%M'", "--time-format: %w", err)
		}
	}
	if flags.zone != "" {
		if cfg.Zone, err = time.LoadLocation(flags.zone); err != nil {
			return cli.Usagef("UTC, Local, or a name such as Europe/Paris", "--time-zone: %w", err)
		}
	}
	return nil
}
