package tenants

import (
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/cmd/internal/cli/copies"
	"github.com/vipkv/vipkv/kv/backup/restore/load"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/operate/export"
)

const exportHelp = `Writes all keys, streams and conversations of the credential's tenant as lines of JSON,
unencrypted. The keys are one snapshot. Each stream is written with its members, as it
is when the export comes to it. vipkv import --format export loads the file into a
new tenant.`

func newExport(a *cli.App) *cobra.Command {
	var file string
	c := &cobra.Command{
		Use: "export [--file F]", Short: "Write a tenant's keys, streams and conversations as lines of JSON", Long: exportHelp,
		Example: "  vipkv export --file acme.ndjson\n  vipkv export | gzip >acme.ndjson.gz", Args: cli.ArgsBetween(0, 0),
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, _ []string) error {
			if file == "-" {
				done, err := export.Tenant(c.Context(), cl, a.Out)
				if err == nil && !a.JSON {
					a.Note(fmt.Sprintf("exported%s: %s", fromTenant(done.Tenant), countsText(done.Counts)))
				}
				return err
			}
			done, err := exportToFile(c.Context(), a, cl, file)
			if err != nil {
				return err
			}
			return a.Result(done, "wrote %s%s: %s\n", file, fromTenant(done.Tenant), countsText(done.Counts))
		}),
	}
	c.Flags().StringVar(&file, "file", "-", "a new file (mode 0600; compressed if it ends in .gz), or - for standard output")
	return c
}

// exportToFile gives the file its name only when it is complete.
func exportToFile(ctx context.Context, a *cli.App, cl *client.Client, file string) (done export.Result, err error) {
	if _, err := os.Lstat(file); err == nil {
		return done, cli.Failf(cli.ExitConflict, "choose another name, or remove it", "%s exists", file)
	}
	f, err := os.CreateTemp(filepath.Dir(file), filepath.Base(file)+".*.partial")
	if err != nil {
		return done, err
	}
	defer os.Remove(f.Name())
	shown, stop := a.ShowBytes()
	defer stop()
	out, finish := io.Writer(f), func() error { return nil }
	if strings.HasSuffix(file, ".gz") {
		compressor := gzip.NewWriter(f)
		out, finish = compressor, compressor.Close
	}
	if done, err = export.Tenant(ctx, cl, io.MultiWriter(out, shown)); err == nil {
		err = errors.Join(finish(), f.Sync())
	}
	if err = errors.Join(err, f.Close()); err != nil {
		return done, err
	}
	return done, os.Rename(f.Name(), file)
}

// fromTenant names the source of an export. Older clusters and files do not say it.
func fromTenant(name string) string {
	if name == "" {
		return ""
	}
	return " from tenant " + cli.Quote([]byte(name))
}

func countsText(c export.Counts) string {
	text := fmt.Sprintf("keys: %d, streams: %d, records: %d", c.Keys, c.Streams, c.Records)
	if c.Members > 0 {
		text += fmt.Sprintf(", members: %d", c.Members)
	}
	if c.Annotations > 0 {
		text += fmt.Sprintf(", annotations: %d", c.Annotations)
	}
	return text
}

// importExport runs vipkv import --format export.
func importExport(a *cli.App, c *cobra.Command, flags importFlags, dryRun bool) error {
	for _, name := range messageFlags() {
		if c.Flags().Changed(name) {
			return cli.Usagef("", "--%s does not apply to --format export", name)
		}
	}
	if flags.as == "" && !dryRun {
		return cli.Usagef("--as NAME names the new tenant", "--as is missing")
	}
	if err := checkKeyServiceFlag(c, flags.keyService); err != nil {
		return err
	}
	if err := flags.memory.Check(); err != nil {
		return err
	}
	in, whole := a.In, io.NewSectionReader(nil, 0, 0) // a pipe cannot be read twice
	if flags.file != "-" {
		f, err := os.Open(flags.file)
		if err != nil {
			return err
		}
		defer f.Close()
		in = f
		if info, err := f.Stat(); err == nil && info.Mode().IsRegular() {
			whole = io.NewSectionReader(f, 0, info.Size())
		}
	}
	shown, stop := a.ShowBytes()
	defer stop()
	r, err := export.NewReader(io.TeeReader(in, shown))
	if err == nil && !dryRun {
		return loadExport(c.Context(), a, r, whole, flags, stop)
	}
	var counts export.Counts
	if err == nil {
		counts, err = r.Copy(nil)
	}
	if stop(); err != nil {
		return fmt.Errorf("%s: %w", cli.InputName(flags.file), err)
	}
	return a.Result(export.Result{Tenant: r.Header.Tenant, Counts: counts}, "dry run: nothing was written\nan export%s: %s\n",
		fromTenant(r.Header.Tenant), countsText(counts))
}

func loadExport(ctx context.Context, a *cli.App, r *export.Reader, whole *io.SectionReader, flags importFlags, stopProgress func()) error {
	creds, err := cli.LoadCredentials(flags.credentials)
	if err != nil {
		return err
	}
	cl, err := a.Open(ctx)
	if err != nil {
		return err
	}
	defer cl.Close()
	pool := load.NewPool(ctx, cl.Admin(), flags.memory.Config())
	defer copies.LimitMemory(a, pool.MemoryBytes())()
	if err := export.CheckRoom(ctx, pool, whole, flags.as); err != nil {
		return fmt.Errorf("import %s as tenant %s: %w", cli.InputName(flags.file), flags.as, err)
	}
	counts, before, err := r.ImportWith(ctx, cl.Admin(), flags.as, flags.keyService, pool)
	if stopProgress(); errors.Is(err, export.ErrMalformed) {
		return cli.Failf(cli.ExitOther, "import the complete file to finish the tenant, or remove it: vipkv tenant delete "+flags.as,
			"%s: %w", cli.InputName(flags.file), err)
	}
	if err != nil {
		return fmt.Errorf("import %s as tenant %s: %w", cli.InputName(flags.file), flags.as, err)
	}
	if flags.credentials == "" && !a.JSON {
		a.Note("vipkv tenant credential create " + flags.as + " makes a credential for it")
	}
	if flags.credentials != "" {
		if err := cli.SaveCredential(ctx, cl, creds, flags.as, before); err != nil {
			return err
		}
	}
	verb := "imported"
	if before {
		verb = "was imported before"
	}
	defer a.NoteReplay(flags.as)
	return a.Result(cli.Object{"tenant": flags.as, "keys": counts.Keys, "streams": counts.Streams, "records": counts.Records,
		"members": counts.Members, "annotations": counts.Annotations, "imported_before": before},
		"tenant %s %s; %s\n", flags.as, verb, countsText(counts))
}
