package live

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"sync"
	"time"
)

// ErrUnhealed refuses a run while faults of an earlier run are not undone.
var ErrUnhealed = errors.New("an earlier run left faults behind")

// ErrInUse refuses a journal that another process is using.
var ErrInUse = errors.New("another run is using this journal")

// Open is one fault that a journal lists as not undone.
type Open struct {
	ID     int       `json:"id"`
	Fault  string    `json:"fault"`
	Target string    `json:"target"`
	Until  time.Time `json:"until"` // when it should be undone at the latest
	Undo   Undo      `json:"undo"`
}

// line is one line of the file. Either Open is set (a fault is about to be injected), or Closed (a fault was undone).
type line struct {
	At     time.Time `json:"at"`
	Open   *Open     `json:"open,omitempty"`
	Closed int       `json:"closed,omitempty"` // id of an earlier Open
	How    string    `json:"how,omitempty"`    // with Closed: why the fault was undone
}

// Journal is the record on disk of the faults that must be undone. A fault is in it, synced, before it is injected
// (I1).
type Journal struct {
	f *os.File // exclusively locked until Close

	mu   sync.Mutex
	next int // id for the next fault
}

// OpenJournal locks and empties a journal for a new run. It fails with ErrUnhealed if the journal has open faults,
// and with ErrInUse if another process uses it.
func OpenJournal(path string) (*Journal, error) {
	f, open, err := lockJournal(path)
	if err != nil {
		return nil, err
	}
	if len(open) > 0 {
		first := open[0]
		err := fmt.Errorf("%w: %s on %s (%d in all)", ErrUnhealed, first.Fault, first.Target, len(open))
		return nil, errors.Join(err, f.Close())
	}
	if err := errors.Join(f.Truncate(0), syncDir(path)); err != nil {
		return nil, errors.Join(fmt.Errorf("journal: %w", err), f.Close())
	}
	return &Journal{f: f, next: 1}, nil
}

// lockJournal opens and locks a journal and returns its open faults.
func lockJournal(path string) (*os.File, []Open, error) {
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return nil, nil, fmt.Errorf("journal: %w", err)
	}
	if err := lockFile(f); err != nil {
		return nil, nil, errors.Join(fmt.Errorf("journal %s: %w", path, ErrInUse), f.Close())
	}
	open, err := readOpen(f)
	if err != nil {
		return nil, nil, errors.Join(err, f.Close())
	}
	return f, open, nil
}

// ReadJournal lists the open faults, the oldest first. A missing file counts as empty.
func ReadJournal(path string) ([]Open, error) {
	f, err := os.Open(path)
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("journal: %w", err)
	}
	open, err := readOpen(f)
	return open, errors.Join(err, f.Close())
}

// readOpen returns the faults that are not closed. It ignores an incomplete last line: that write was never synced,
// so its fault was not injected. Any other line that it cannot parse is an error.
func readOpen(r io.Reader) ([]Open, error) {
	b, err := io.ReadAll(r)
	if err != nil {
		return nil, fmt.Errorf("read the journal: %w", err)
	}
	var open []Open
	lines := bytes.Split(b, []byte("\n"))
	for n, raw := range lines[:len(lines)-1] {
		if len(bytes.TrimSpace(raw)) == 0 {
			continue
		}
		var l line
		d := json.NewDecoder(bytes.NewReader(raw))
		d.DisallowUnknownFields()
		if err := d.Decode(&l); err != nil {
			if torn(raw) {
				continue
			}
			return nil, fmt.Errorf("read the journal: line %d: %w", n+1, err)
		}
		switch {
		case l.Open != nil:
			open = append(open, *l.Open)
		case l.Closed > 0:
			open = drop(open, l.Closed)
		default:
			return nil, fmt.Errorf("read the journal: line %d neither opens nor closes a fault", n+1)
		}
	}
	return open, nil
}

// torn reports whether a crash cut this line short and a later writer marked it (endLastLine).
func torn(raw []byte) bool { return bytes.HasSuffix(raw, []byte(cutShort)) }

// cutShort marks the end of a line that a crash left incomplete.
const cutShort = " <- cut short"

func drop(open []Open, id int) (left []Open) {
	for _, o := range open {
		if o.ID != id {
			left = append(left, o)
		}
	}
	return left
}

// Begin records a fault that is about to be injected. When it returns nil, the record is synced.
func (j *Journal) Begin(o Open) (int, error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	o.ID = j.next
	j.next++
	return o.ID, appendLine(j.f, line{Open: &o})
}

// End records that a fault is undone.
func (j *Journal) End(id int, how string) error {
	j.mu.Lock()
	defer j.mu.Unlock()
	return appendLine(j.f, line{Closed: id, How: how})
}

// Close unlocks the journal. The file stays.
func (j *Journal) Close() error { return j.f.Close() }

// appendLine appends a line in a single write and syncs it.
func appendLine(f *os.File, l line) error {
	l.At = time.Now().UTC()
	b, err := json.Marshal(l)
	if err != nil {
		return fmt.Errorf("journal: %w", err)
	}
	if err := endLastLine(f); err != nil {
		return fmt.Errorf("journal: %w", err)
	}
	if _, err := f.Write(append(b, '\n')); err != nil {
		return fmt.Errorf("journal: %w", err)
	}
	if err := f.Sync(); err != nil {
		return fmt.Errorf("journal: %w", err)
	}
	return nil
}

// endLastLine marks an incomplete last line and ends it, so that the next record begins on a new line.
func endLastLine(f *os.File) error {
	info, err := f.Stat()
	if err != nil || info.Size() == 0 {
		return err
	}
	last := make([]byte, 1)
	if _, err := f.ReadAt(last, info.Size()-1); err != nil {
		return err
	}
	if last[0] != '\n' {
		_, err = f.WriteString(cutShort + "\n")
	}
	return err
}

func syncDir(path string) error {
	dir, err := os.Open(filepath.Dir(path))
	if err != nil {
		return err
	}
	return errors.Join(dir.Sync(), dir.Close())
}
