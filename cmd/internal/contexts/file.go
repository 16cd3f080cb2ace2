package contexts

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"

	"github.com/vipkv/vipkv/encryption"
)

const (
	format       = 1
	fileBytesMax = 64 << 10 // the most that encryption.ReadPrivate reads
)

// Path returns the file of contexts, or "" if the environment names no place for it.
func Path(env func(string) string) string {
	if file := env("VIPKV_CONTEXT_FILE"); file != "" {
		return file
	}
	if dir := env("XDG_CONFIG_HOME"); filepath.IsAbs(dir) {
		return filepath.Join(dir, "vipkv", "contexts.json")
	}
	if home := env("HOME"); home != "" {
		return filepath.Join(home, ".config", "vipkv", "contexts.json")
	}
	return ""
}

// Load reads a file of contexts. The result is empty if path is "" or the file does not exist.
func Load(path string) (*Set, error) {
	var content []byte
	var err error
	if path != "" {
		content, err = encryption.ReadPrivate(followLinks(path))
	}
	if err != nil && !errors.Is(err, os.ErrNotExist) && !errors.Is(err, syscall.ENOTDIR) {
		return nil, fmt.Errorf("read the contexts in %s: %w", path, err)
	}
	s, err := parse(content)
	if err != nil {
		return nil, fmt.Errorf("read the contexts in %s: %w", path, err)
	}
	return s, nil
}

// Update lets change modify the contexts in a file, and replaces the file atomically and durably. If change fails, or
// the file cannot be read, the file stays as it is. Concurrent updates take turns, so none is lost.
func Update(path string, change func(*Set) error) error {
	if path == "" {
		return errors.New("there is no place for contexts: set HOME or VIPKV_CONTEXT_FILE")
	}
	path = followLinks(path)
	lock, err := lockFile(path + ".lock")
	if err != nil {
		return fmt.Errorf("save the contexts in %s: %w", path, err)
	}
	defer lock.Close()
	s, err := Load(path)
	if err != nil {
		return err
	}
	if err := change(s); err != nil {
		return err
	}
	if err := s.save(path); err != nil {
		return fmt.Errorf("save the contexts in %s: %w", path, err)
	}
	return nil
}

func (s *Set) save(path string) error {
	if err := s.validate(); err != nil {
		return err
	}
	content, err := json.MarshalIndent(s, "", "  ")
	if err != nil {
		return err
	}
	if len(content) >= fileBytesMax {
		return fmt.Errorf("the file would exceed %d KiB; delete a context first", fileBytesMax>>10)
	}
	return encryption.WritePrivate(path, append(content, '\n'))
}

// followLinks returns the file that path leads to, so that an update replaces this file and not a link to it.
func followLinks(path string) string {
	if target, err := filepath.EvalSymlinks(path); err == nil {
		return target
	}
	return path
}

// lockFile creates a file with its directory, and waits for an exclusive lock on it. Closing the file releases the lock.
func lockFile(path string) (*os.File, error) {
	if err := encryption.MakePrivateDir(filepath.Dir(path)); err != nil {
		return nil, err
	}
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, err
	}
	if err := flock(f, syscall.LOCK_EX); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

func flock(f *os.File, how int) error {
	for {
		if err := syscall.Flock(int(f.Fd()), how); !errors.Is(err, syscall.EINTR) {
			return os.NewSyscallError("flock", err)
		}
	}
}

// parse decodes the content of a file. An empty file, as mktemp makes it, has no contexts.
func parse(content []byte) (*Set, error) {
	content = bytes.TrimPrefix(content, []byte("\xef\xbb\xbf"))
	if len(bytes.TrimSpace(content)) == 0 {
		return &Set{Format: format, Contexts: map[string]Context{}}, nil
	}
	// The format comes first, because a newer one may have other fields.
	var head struct{ Format int }
	if err := json.Unmarshal(content, &head); err != nil {
		return nil, describeJSON(content, err)
	}
	if head.Format > format {
		return nil, fmt.Errorf("the file has format %d, and this vipkv knows format %d; use a newer vipkv", head.Format, format)
	}
	if head.Format != format {
		return nil, errors.New(`the field "format" is missing or invalid; is it the right file?`)
	}
	s := &Set{}
	d := json.NewDecoder(bytes.NewReader(content))
	d.DisallowUnknownFields()
	if err := d.Decode(s); err != nil {
		return nil, describeJSON(content, err)
	}
	if s.Contexts == nil {
		s.Contexts = map[string]Context{}
	}
	return s, s.validate()
}

// describeJSON adds the line to an error of package json, and removes the names of Go types.
func describeJSON(content []byte, err error) error {
	line := func(offset int64) int {
		return 1 + bytes.Count(content[:min(offset, int64(len(content)))], []byte("\n"))
	}
	if e, ok := errors.AsType[*json.SyntaxError](err); ok {
		return fmt.Errorf("line %d: %w", line(e.Offset), err)
	}
	if e, ok := errors.AsType[*json.UnmarshalTypeError](err); ok {
		return fmt.Errorf("line %d: unexpected %s", line(e.Offset), e.Value)
	}
	return err
}

func (s *Set) validate() error {
	for name, c := range s.Contexts {
		if err := CheckName(name); err != nil {
			return err
		}
		if err := c.Validate(); err != nil {
			return fmt.Errorf("context %s: %w", name, err)
		}
	}
	if _, ok := s.Contexts[s.Selected]; !ok && s.Selected != "" {
		return fmt.Errorf("the selected context %q does not exist", s.Selected)
	}
	return nil
}
