package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"
)

const importHelp = `Imports messages from a file. Each conversation becomes a stream, with its
messages in the order of the file. The file has one JSON object on each line, and can be
compressed with gzip. All of these fields are required, and no others are allowed:

  tenant        name of the tenant, which is created if it does not exist
  conversation  name of the stream
  from, text    strings; together with ts, they are stored as JSON in the record's body
  client_id     unique in its conversation
  ts            seconds since 1970

The command needs the admin credential. With --credentials FILE, it saves the tenants' credentials
in FILE, and later runs reuse them. Without this flag, each run creates a new credential for each
tenant.

If the import was interrupted, run it again. Message n of a conversation is always record n of
its stream, so messages that the stream already has are not appended twice.`

func newImport(a *app) *cobra.Command {
	var file, credentialsFile string
	im := &importer{}
	c := &cobra.Command{
		Use: "import --file F", Short: "Append messages from a file (needs the admin credential)", Long: importHelp,
		Args: argsBetween(0, 0),
		RunE: func(c *cobra.Command, _ []string) error {
			if file == "" {
				return usagef("vipkv import --help describes the file", "--file is missing")
			}
			if im.batch < 1 || im.batch > 10_000 || im.parallel < 1 || im.parallel > 1024 {
				return usagef("", "--batch must be 1 to 10000, --parallel 1 to 1024")
			}
			if !c.Flags().Changed("timeout") {
				a.timeout = time.Minute // a bulk load must survive an election or the restart of a node
			}
			f, err := os.Open(file)
			if err != nil {
				return err
			}
			defer f.Close()
			if im.creds, err = loadCredentials(credentialsFile); err != nil {
				return err
			}
			if im.cl, err = a.open(c.Context()); err != nil {
				return err
			}
			defer im.cl.Close()
			summary, err := a.importWithProgress(c.Context(), im, f)
			if err != nil {
				return importFailed(summary, err)
			}
			return a.result(summary,
				"messages: %d, conversations: %d, tenants: %d; appended: %d, imported before: %d\n",
				summary.Messages, summary.Conversations, summary.Tenants, summary.Appended, summary.Duplicates)
		},
	}
	f := c.Flags()
	f.StringVar(&file, "file", "", "the file to import")
	f.StringVar(&credentialsFile, "credentials", "",
		"file for the tenants' credentials (JSON, created with mode 0600)")
	f.IntVar(&im.batch, "batch", 64,
		"maximum number of records in one append; an append is also limited to 256 KiB")
	f.IntVar(&im.parallel, "parallel", 16,
		"number of conversations that are imported at the same time")
	return c
}

// importFailed adds the number of appended messages to an error. It keeps the error's exit code and hint.
func importFailed(s importSummary, err error) error {
	code, hint := explain(err)
	if hint == "" && code != exitUsage { // running the import again would not fix a usage error
		hint = "run the import again: it continues where it stopped"
	}
	if errors.Is(err, context.Canceled) {
		err = errors.New("interrupted")
	}
	return failf(code, hint, "import stopped after %d appended messages: %w", s.Appended, err)
}

// importWithProgress runs the import. If standard error is a terminal, it shows a progress bar.
func (a *app) importWithProgress(ctx context.Context, im *importer, f *os.File) (importSummary, error) {
	info, err := f.Stat()
	if err != nil || info.Size() == 0 {
		return im.run(ctx, f)
	}
	counted := &countingReader{r: f}
	stop := make(chan struct{})
	var wg sync.WaitGroup
	wg.Go(func() {
		started := time.Now()
		t := time.NewTicker(200 * time.Millisecond)
		defer t.Stop()
		for {
			select {
			case <-t.C:
				line := progressLine(counted.n.Load(), info.Size(), im.progress.Load(), time.Since(started))
				a.showProgress(line)
			case <-stop:
				a.showProgress("")
				return
			}
		}
	})
	summary, err := im.run(ctx, counted)
	close(stop)
	wg.Wait()
	return summary, err
}

// progressLine returns the progress bar. The filled part of the bar shows the share of the file that was read.
func progressLine(read, total int64, messages uint64, elapsed time.Duration) string {
	const width = 30
	full := int(min(read, total) * width / total)
	bar := make([]byte, width)
	for i := range bar {
		bar[i] = ' '
		if i < full {
			bar[i] = '='
		}
	}
	rate := float64(messages) / max(elapsed.Seconds(), 0.001)
	return fmt.Sprintf("[%s] %3d%%  %d messages  %.0f/s", bar, min(read, total)*100/total, messages, rate)
}

// countingReader counts the bytes that are read from r.
type countingReader struct {
	r io.Reader
	n atomic.Int64
}

func (c *countingReader) Read(p []byte) (int, error) {
	n, err := c.r.Read(p)
	c.n.Add(int64(n))
	return n, err
}
