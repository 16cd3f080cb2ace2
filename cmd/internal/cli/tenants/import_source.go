package tenants

import (
	"context"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/kv/operate/importer"
)

// importSource is what vipkv import reads: a file, or the folder of an export.
type importSource struct {
	file  io.Reader
	bytes int64     // of file; 0: unknown
	again io.Reader // a second reader of file; nil for a pipe

	folder fs.FS
	name   string // of folder
}

// sourceOf finds out whether an open file is a folder, a ZIP archive, or neither.
func sourceOf(f *os.File) (s importSource, err error) {
	info, err := f.Stat()
	if err != nil {
		return s, err
	}
	var magic [4]byte
	_, _ = f.ReadAt(magic[:], 0) // fails for a folder, a pipe and a short file, none of which is an archive
	switch {
	case info.IsDir():
		path, err := filepath.Abs(f.Name())
		return importSource{folder: os.DirFS(path), name: filepath.Base(path)}, err
	case string(magic[:]) == "PK\x03\x04":
		s.name = strings.TrimSuffix(info.Name(), filepath.Ext(info.Name()))
		s.folder, err = importer.OpenZip(f, info.Size())
		return s, err
	case info.Mode().IsRegular():
		s.again = io.NewSectionReader(f, 0, info.Size())
	}
	s.file, s.bytes = f, info.Size()
	return s, nil
}

// importWithProgress runs the import. If standard error is a terminal, it shows the progress.
func importWithProgress(ctx context.Context, a *cli.App, cfg importer.Config, from importSource) (importer.Summary, error) {
	counted := new(cli.ByteCounter)
	cfg.Again, cfg.Load, cfg.Progress = from.again, true, new(importer.Progress)
	began := time.Now()
	defer a.ShowEvery(func() string {
		phase, read, done := cfg.Progress.Now()
		return importProgress(phase, read, done, cli.ProgressBar(counted.N.Load(), uint64(from.bytes)), time.Since(began))
	})()
	if from.folder != nil {
		return importer.RunFolder(ctx, cfg, from.folder, from.name)
	}
	return importer.Run(ctx, cfg, io.TeeReader(from.file, counted))
}

// importProgress returns the line of progress. ofFile is the bar of the bytes that were read.
func importProgress(phase importer.Phase, read, done uint64, ofFile string, elapsed time.Duration) string {
	switch phase {
	case importer.PhaseReading:
		return fmt.Sprintf("%sstep 1 of 2, reading: %d messages", ofFile, read)
	case importer.PhaseStoring:
		return fmt.Sprintf("%sstep 2 of 2, storing: %d of %d messages", cli.ProgressBar(done, read), done, read)
	}
	return fmt.Sprintf("%s%d messages  %.0f/s", ofFile, done, float64(done)/elapsed.Seconds())
}
