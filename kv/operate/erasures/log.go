package erasures

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"time"
	"unicode"

	"github.com/vipkv/vipkv/proto/input"
)

// Log adds one user to a list. Several processes may add to the same local file at once.
type Log struct {
	file      *os.File
	start     string // what precedes the time
	separator string
}

// OpenLog opens or creates a list. It fails unless the list will be readable with the user in it, so call it before the erasure.
func OpenLog(path, user string) (*Log, error) {
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return nil, err
	}
	l := &Log{file: f}
	content, err := io.ReadAll(input.Limit(f, listBytesMax))
	if err == nil {
		l.separator = string(separatorOf(content))
		l.start, err = startOfLine(content, user)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("%s: %w", path, err), f.Close())
	}
	return l, nil
}

// startOfLine returns the text that adds a user to a list if a time follows.
func startOfLine(content []byte, user string) (start string, err error) {
	if len(content) == 0 {
		start = header + "\n"
	} else if !bytes.HasSuffix(content, []byte("\n")) {
		start = "\n"
	}
	if strings.ContainsFunc(user, func(r rune) bool { return !unicode.IsPrint(r) || strings.ContainsRune(`",; `, r) }) {
		start += `"` + strings.ReplaceAll(user, `"`, `""`) + `"`
	} else {
		start += user
	}
	start += string(separatorOf(content))
	entries, err := parse(append(content, start+FormatTime(time.Time{})...))
	if err == nil && (len(entries) == 0 || entries[len(entries)-1].User != user) {
		err = fmt.Errorf("a CSV file cannot hold the id %q", user)
	}
	return start, err
}

// FormatTime returns a time as a list has it.
func FormatTime(t time.Time) string { return t.UTC().Format(time.RFC3339Nano) }

// Add appends the user with the time and the position of the erasure, and syncs the file. position may be empty.
func (l *Log) Add(at time.Time, position string) error {
	_, err := l.file.WriteString(l.start + FormatTime(at) + l.separator + position + "\n")
	if err = cmp.Or(err, l.file.Sync()); err != nil || runtime.GOOS == "windows" { // which cannot sync a directory
		return err
	}
	dir, err := os.Open(filepath.Dir(l.file.Name())) // the file may be new
	if err != nil {
		return err
	}
	return cmp.Or(dir.Sync(), dir.Close())
}

// Close closes the file.
func (l *Log) Close() error { return l.file.Close() }
