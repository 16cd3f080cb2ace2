// Package erasures keeps a tenant's erased users in a CSV file, and replays that list after a restore, a promotion or an import.
// The list lives outside the cluster, because whatever undoes an erasure would also undo its entry.
package erasures

import (
	"cmp"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/vipkv/vipkv/proto/input"
)

const (
	// listBytesMax is enough for a million users with the longest positions.
	listBytesMax = 1 << 30
	// headBytes is the start of a file, which shows whether it is a list at all.
	headBytes = 256 << 10
)

// Entry says that a user was erased at a time.
type Entry struct {
	User     string
	Time     time.Time
	Position string // see client.EraseReceipt; may be empty
	Line     int
}

// Read returns the erasures of each user in a list. It fails at the first line that it does not understand.
//
// Of a user's entries without a position, only the latest counts. The others all do, because they may be from different copies.
func Read(r io.Reader) ([][]Entry, error) {
	kept := &spool{memoryLeft: spoolMemoryBytes}
	defer kept.close()
	open, err := rereadable(r, kept)
	if err != nil {
		return nil, err
	}
	pass := func(f func(Entry)) error {
		in, err := input.NewReader(open())
		if err != nil {
			return err
		}
		return newScanner(in).each(f)
	}
	if err := pass(func(Entry) {}); err != nil { // so that a wrong file takes no memory
		return nil, err
	}
	var users [][]Entry
	userAt, laterAt := map[string]int{}, map[[2]string]int{} // laterAt lacks each user's first entry
	err = pass(func(e Entry) {
		u, seen := userAt[e.User]
		if !seen {
			userAt[e.User], users = len(users), append(users, []Entry{e})
			return
		}
		key := [2]string{e.User, e.Position}
		if i := laterAt[key]; users[u][i].Position != e.Position {
			laterAt[key], users[u] = len(users[u]), append(users[u], e)
		} else if e.Time.After(users[u][i].Time) {
			users[u][i] = e
		}
	})
	if err != nil {
		return nil, err
	}
	return users, nil
}

// rereadable returns a function that opens the content of r from its start. Unless r is a plain file, the first
// reader fills kept, and must be read to its end before the next is opened.
func rereadable(r io.Reader, kept *spool) (open func() io.Reader, _ error) {
	if content := plainFile(r); content != nil {
		if content.Size() > listBytesMax {
			return nil, fmt.Errorf("the file %w of %s; split it", input.ErrTooLong, input.FormatSize(listBytesMax))
		}
		return func() io.Reader { return io.NewSectionReader(content, 0, content.Size()) }, nil
	}
	widenPipe(r)
	in, err := input.Inflate(r)
	if err != nil {
		return nil, err
	}
	first := io.Reader(&lookahead{in: input.Limit(in, listBytesMax), kept: kept, spooled: spoolReader{s: kept}})
	return func() io.Reader {
		defer func() { first = nil }()
		return cmp.Or(first, kept.open())
	}, nil
}

// plainFile returns the rest of r if that is a regular file without compression, and nil otherwise.
func plainFile(r io.Reader) *io.SectionReader {
	f, ok := r.(*os.File)
	if !ok {
		return nil
	}
	info, err := f.Stat()
	if err != nil || !info.Mode().IsRegular() {
		return nil
	}
	var magic [2]byte
	at, err := f.Seek(0, io.SeekCurrent)
	if _, readErr := f.ReadAt(magic[:], at); err != nil || readErr != nil || string(magic[:]) == "\x1f\x8b" || info.Size() <= at {
		return nil
	}
	return io.NewSectionReader(f, at, info.Size()-at)
}
