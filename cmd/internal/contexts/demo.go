package contexts

import (
	"errors"
	"fmt"
	"io"
	"os"
	"syscall"
)

// HoldDemo marks the demo in dir as running, until the result is closed or the process ends.
func HoldDemo(dir string) (io.Closer, error) {
	f, err := os.Open(dir)
	if err != nil {
		return nil, err
	}
	if err := flock(f, syscall.LOCK_SH); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

// Stale reports whether c belongs to a demo that is not running.
func (c Context) Stale() bool {
	if c.Demo == "" {
		return false
	}
	f, err := os.OpenFile(c.Demo, os.O_RDONLY|syscall.O_DIRECTORY, 0)
	if err != nil {
		return true
	}
	defer f.Close()
	return !errors.Is(flock(f, syscall.LOCK_EX|syscall.LOCK_NB), syscall.EWOULDBLOCK)
}

// AddDemo saves the context of a demo that has started, and returns its name: base, or else base-2 and so on. It
// replaces and deselects only stale contexts. That loses nothing, because a demo saves its context at each start.
func (s *Set) AddDemo(base string, c Context) (name string) {
	for other, old := range s.Contexts {
		if old.Demo == c.Demo {
			name = other
		}
	}
	for n := 1; name == ""; n++ {
		candidate := base
		if n > 1 {
			candidate = fmt.Sprint(base, "-", n)
		}
		if old, taken := s.Contexts[candidate]; !taken || old.Stale() {
			name = candidate
		}
	}
	if s.Selected == "" || s.Contexts[s.Selected].Stale() {
		s.Selected = name
	}
	s.Contexts[name] = c
	return name
}
