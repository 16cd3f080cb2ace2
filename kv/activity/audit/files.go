package audit

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"

	"github.com/vipkv/vipkv/raftstore/engine"
)

const (
	fileBytes = 1 << 20 // a larger file gets no further records
	// filesKept is the number of files that a node keeps after their records were copied.
	filesKept      = 64
	fileNameFormat = "%015d-%012d.jsonl" // the run and the seq of the first record
)

// Dir is a node's directory of audit files.
type Dir struct {
	FS   engine.FS
	Path string
}

func fileName(first ID) string { return fmt.Sprintf(fileNameFormat, first.Run, first.Seq) }

// firstOf returns the id of a file's first record, or the zero ID if name is not that of an audit file.
func firstOf(name string) (id ID) {
	if _, err := fmt.Sscanf(name, fileNameFormat, &id.Run, &id.Seq); err != nil || fileName(id) != name {
		return ID{}
	}
	return id
}

// Names returns the names of the files, oldest first. pruned is true if the node may have removed older ones.
func (d Dir) Names() (names []string, pruned bool, err error) {
	names, err = d.FS.List(d.Path)
	if errors.Is(err, os.ErrNotExist) {
		err = nil
	}
	names = slices.DeleteFunc(names, func(name string) bool { return firstOf(name) == ID{} })
	slices.Sort(names)
	return names, len(names) >= filesKept, err
}

// Read returns the complete lines of a file.
func (d Dir) Read(name string) ([][]byte, error) {
	f, err := d.FS.Open(d.FS.PathJoin(d.Path, name))
	if err != nil {
		return nil, err
	}
	defer f.Close()
	content, err := io.ReadAll(io.LimitReader(f, 3*fileBytes))
	return Lines(content), err
}

// write puts lines at an offset of a file, and syncs them. Repeating a failed write overwrites what that has left.
func (d Dir) write(name string, offset int64, lines [][]byte) (end int64, err error) {
	if offset == 0 {
		if err := d.FS.MkdirAll(d.Path, 0o700); err != nil {
			return 0, err
		}
	}
	f, err := d.FS.OpenReadWrite(d.FS.PathJoin(d.Path, name), "unspecified")
	if err != nil {
		return 0, err
	}
	content := append(bytes.Join(lines, []byte("\n")), '\n')
	if _, err = f.WriteAt(content, offset); err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err == nil && offset == 0 {
		err = errors.Join(d.sync(d.Path), d.sync(d.FS.PathDir(d.Path)))
	}
	return offset + int64(len(content)), err
}

func (d Dir) sync(dir string) error {
	f, err := d.FS.OpenDir(dir)
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}

// last returns the id of the newest authentic record, or the zero ID.
func (d Dir) last(key Key) (ID, error) {
	names, _, err := d.Names()
	for _, name := range slices.Backward(names) {
		lines, err := d.Read(name)
		if err != nil {
			return ID{}, err
		}
		for _, line := range slices.Backward(lines) {
			if r, err := Parse(line); err == nil && key.Authentic(line) {
				return r.ID, nil
			}
		}
	}
	return ID{}, err
}

// prune removes the files beyond the newest filesKept whose records were all copied (I5).
func (d Dir) prune(copied ID) error {
	names, _, err := d.Names()
	for ; err == nil && len(names) > filesKept && firstOf(names[1]).compare(copied) <= 0; names = names[1:] {
		err = d.FS.Remove(d.FS.PathJoin(d.Path, names[0]))
	}
	return err
}
