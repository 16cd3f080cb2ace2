package enginetest

import (
	"bytes"
	"io"
	"os"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/vipkv/vipkv/raftstore/engine"
)

const sectorBytes = 4096

// BadSector is a file system on which one sector of one file cannot be read while Bad is true.
type BadSector struct {
	engine.FS
	Path   string
	Offset int64
	Bad    atomic.Bool
	Hits   atomic.Int64 // the reads that have failed
}

// SpoilTable returns fs with a bad sector in a table of the store in dir: the last one that contains text.
func SpoilTable(t testing.TB, fs engine.FS, dir, text string) *BadSector {
	t.Helper()
	names, err := fs.List(dir)
	if err != nil {
		t.Fatal(err)
	}
	s := &BadSector{FS: fs}
	for _, name := range names {
		if path := fs.PathJoin(dir, name); strings.HasSuffix(name, ".sst") && path > s.Path {
			if at := bytes.LastIndex(readFile(t, fs, path), []byte(text)); at >= 0 {
				s.Path, s.Offset = path, int64(at-at%sectorBytes)
			}
		}
	}
	if s.Path == "" {
		t.Fatalf("no table in %s contains %q", dir, text)
	}
	s.Bad.Store(true)
	return s
}

func readFile(t testing.TB, fs engine.FS, path string) []byte {
	t.Helper()
	f, err := fs.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	content, err := io.ReadAll(f)
	if err != nil {
		t.Fatal(err)
	}
	return content
}

// Unwrap implements engine.FS.
func (s *BadSector) Unwrap() engine.FS { return s.FS }

// Open implements engine.FS.
func (s *BadSector) Open(name string, o ...vfs.OpenOption) (engine.File, error) {
	f, err := s.FS.Open(name, o...)
	if err != nil || name != s.Path {
		return f, err
	}
	return badSectorFile{f, s}, nil
}

type badSectorFile struct {
	engine.File
	sector *BadSector
}

func (f badSectorFile) ReadAt(p []byte, off int64) (int, error) {
	if s := f.sector; s.Bad.Load() && off < s.Offset+sectorBytes && s.Offset < off+int64(len(p)) {
		s.Hits.Add(1)
		return 0, &os.PathError{Op: "read", Path: s.Path, Err: syscall.EIO}
	}
	return f.File.ReadAt(p, off)
}
