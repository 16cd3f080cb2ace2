package importer

import (
	"archive/zip"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"strings"

	"github.com/vipkv/vipkv/proto/input"
)

// zipListBytesMax limits an archive's list of files, which is held in memory. That is about 200,000 files.
const zipListBytesMax = 16 << 20

// OpenZip returns the folder in a ZIP archive.
func OpenZip(file io.ReaderAt, size int64) (fs.FS, error) {
	limited := &limitedReaderAt{file, zipListBytesMax}
	archive, err := zip.NewReader(limited, size)
	if limited.left < 0 {
		return nil, &Error{Malformed, "the archive's list of files is longer than the limit of " + input.FormatSize(zipListBytesMax),
			"unpack the archive, and give the folder with --file"}
	} else if err != nil && !errors.Is(err, zip.ErrInsecurePath) { // nothing is unpacked
		return nil, &Error{Malformed, fmt.Sprintf("the ZIP archive is damaged or was cut off: %v", err), "download it again"}
	}
	limited.left = 1 << 62
	for _, f := range archive.File { // package zip finds the files of such paths, but lists them under their whole path
		f.Name = strings.ReplaceAll(f.Name, `\`, "/")
	}
	return archive, nil
}

// limitedReaderAt fails once more than left bytes have been asked for.
type limitedReaderAt struct {
	file io.ReaderAt
	left int64
}

func (l *limitedReaderAt) ReadAt(p []byte, at int64) (int, error) {
	if l.left -= int64(len(p)); l.left < 0 {
		return 0, io.ErrShortBuffer
	}
	return l.file.ReadAt(p, at)
}

// readFolder finds out what a folder holds, and reads that. The export may lie in a further folder, as after unpacking it
// and packing it again.
func (r *reader) readFolder(folder fs.FS, name string) error {
	const depthMax = 4
	for range depthMax {
		slack, file := r.newSlackExport(folder), ""
		top, err := telling(folder, slack.isDay)
		if err != nil {
			return err
		}
		switch maySlack := r.format == FormatAny || r.format == FormatSlack; {
		case maySlack && slices.ContainsFunc(slackLists(), func(list string) bool { return hasFile(top, list) }):
			return slack.read(top)
		case maySlack && slices.ContainsFunc(top, func(e fs.DirEntry) bool { return slack.isDay(e.Name()) }):
			return slack.readConversation(name)
		case hasFile(top, "result.json"):
			file = "result.json"
		case len(top) != 1:
			return noExport()
		case !isFolder(folder, top[0]):
			file = top[0].Name()
		}
		if file != "" {
			return r.within(folder, file, r.readSource)
		}
		name = top[0].Name()
		if folder, err = fs.Sub(folder, name); err != nil {
			return err
		}
	}
	return noExport()
}

// telling returns the entries of a folder that tell what it holds: the first two, the first day, and the files with known
// names.
func telling(folder fs.FS, isDay func(name string) bool) (top []fs.DirEntry, err error) {
	known, hasDay := slices.Concat(slackUserLists(), slackLists(), []string{"result.json"}), false
	err = eachEntry(folder, ".", func(e fs.DirEntry) error {
		firstDay := !hasDay && isDay(e.Name())
		if hasDay = hasDay || firstDay; len(top) < 2 || firstDay || slices.Contains(known, e.Name()) {
			top = append(top, e)
		}
		return nil
	})
	return top, err
}

// eachEntry calls f with each entry of a folder that is not hidden, in no order. It holds few at a time, because an export
// may have a folder for each of a million conversations (I4).
func eachEntry(folder fs.FS, name string, f func(fs.DirEntry) error) error {
	const pageEntries = 256
	file, err := folder.Open(name)
	if err != nil {
		return err
	}
	defer file.Close()
	dir, ok := file.(fs.ReadDirFile)
	if !ok {
		return fmt.Errorf("%s is not a folder", name)
	}
	for {
		page, err := dir.ReadDir(pageEntries)
		if err == io.EOF {
			return nil
		} else if err != nil && strings.Contains(err.Error(), "invalid file name") { // package zip has no value for it
			return &Error{Malformed, "the names of the archive's files are not in UTF-8, as after packing it again on Windows",
				"unpack the archive on the machine that packed it, and give the folder with --file; or give the original export"}
		} else if err != nil {
			return err
		}
		for _, e := range slices.DeleteFunc(page, isHidden) {
			if err := f(e); err != nil {
				return err
			}
		}
	}
}

func noExport() error {
	return &Error{Malformed, "this is no export of Slack or Telegram: it has no channels.json, no files of days and no result.json",
		"save a spreadsheet as CSV; export from Telegram as JSON, not as HTML"}
}

// within calls read while a file of a folder is the reader's source.
func (r *reader) within(folder fs.FS, name string, read func() error) error {
	defer func(outer source) { r.source = outer }(r.source)
	f, err := folder.Open(name)
	if err != nil {
		return err
	}
	defer f.Close()
	if err := r.open(name, f); err != nil {
		return err
	}
	return read()
}

// isHidden reports whether an entry is one that operating systems add to folders and archives.
func isHidden(e fs.DirEntry) bool {
	return strings.HasPrefix(e.Name(), ".") || slices.Contains([]string{"__MACOSX", "Thumbs.db", "desktop.ini"}, e.Name())
}

// isFolder reports whether an entry of a folder is a folder, or a link to one.
func isFolder(folder fs.FS, e fs.DirEntry) bool {
	if e.Type()&fs.ModeSymlink == 0 {
		return e.IsDir()
	}
	info, err := fs.Stat(folder, e.Name())
	return err == nil && info.IsDir()
}

func hasFile(top []fs.DirEntry, name string) bool {
	return slices.ContainsFunc(top, func(e fs.DirEntry) bool { return e.Name() == name && !e.IsDir() })
}

// cancellableFolder is a folder whose files can no longer be opened once cancelled returns an error.
type cancellableFolder struct {
	fs.FS
	cancelled func() error
}

func (f cancellableFolder) Open(name string) (fs.File, error) {
	if err := f.cancelled(); err != nil {
		return nil, err
	}
	return f.FS.Open(name)
}

// RunFolder is Run for the folder of an export. name is that of the folder, and so of the conversation if it holds only one.
func RunFolder(ctx context.Context, cfg Config, folder fs.FS, name string) (Summary, error) {
	read := func(ctx context.Context, r *reader) error {
		return r.readFolder(cancellableFolder{folder, ctx.Err}, name)
	}
	return run(ctx, cfg, read, read)
}
