package live

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/vipkv/vipkv/proto/input"
)

// ErrUnhealed means that faults of an earlier run are not yet undone.
var ErrUnhealed = errors.New("an earlier run left faults behind")

// ErrInUse means that another process has locked the journal.
var ErrInUse = errors.New("another run is using this journal")

// PendingFault is a fault in the journal. It is pending from just before its injection until its undo closes it.
type PendingFault struct {
	ID     int       `json:"id"`
	Fault  string    `json:"fault"`
	Target string    `json:"target"`
	Until  time.Time `json:"until"` // planned end of the fault
	Undo   Undo      `json:"undo"`
}

// journalLine is one line of the file. It sets either Open (before an injection) or Closed (after an undo).
type journalLine struct {
	At     time.Time     `json:"at"`
	Open   *PendingFault `json:"open,omitempty"`
	Closed int           `json:"closed,omitempty"` // ID of an earlier PendingFault
	How    string        `json:"how,omitempty"`    // with Closed: why the fault was undone
}

// Journal is the record on disk of the faults that must be undone. Each fault is recorded and synced before it is
// injected (I1).
type Journal struct {
	f *os.File // exclusively locked until Close

	mu   sync.Mutex
	last int   // id of the newest fault
	size int64 // offset for the next line, which is the end of the last complete line
}

// OpenJournal locks and empties a journal for a new run. It fails with ErrUnhealed if the journal has pending faults,
// and with ErrInUse if another process uses it.
func OpenJournal(path string) (*Journal, error) {
	j, pending, err := lockJournal(path)
	if err != nil {
		return nil, err
	}
	if len(pending) > 0 {
		first, n := pending[0], len(pending)
		err := fmt.Errorf("%w: %s on %s (%d in all)", ErrUnhealed, first.Fault, first.Target, n)
		return nil, errors.Join(err, j.Close())
	}
	if err := errors.Join(j.f.Truncate(0), syncDir(path)); err != nil {
		return nil, errors.Join(fmt.Errorf("journal: %w", err), j.Close())
	}
	return &Journal{f: j.f}, nil
}

// lockJournal opens and locks a journal and returns its pending faults.
func lockJournal(path string) (*Journal, []PendingFault, error) {
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, nil, fmt.Errorf("journal: %w", err)
	}
	// The lock ends when the file is closed or the process ends.
	if err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err != nil {
		return nil, nil, errors.Join(fmt.Errorf("journal %s: %w", path, ErrInUse), f.Close())
	}
	pending, size, err := readPending(path)
	if err != nil {
		return nil, nil, errors.Join(err, f.Close())
	}
	return &Journal{f: f, size: size}, pending, nil
}

// ReadJournal lists the pending faults, the oldest first. A missing file counts as empty.
func ReadJournal(path string) ([]PendingFault, error) {
	pending, _, err := readPending(path)
	return pending, err
}

// readPending returns the pending faults, and the total size of the complete lines. It ignores an incomplete last
// line, which was never synced: either its fault was not yet injected, or the fault stays pending and is undone
// again. Any other line that it cannot parse is an error.
func readPending(path string) (pending []PendingFault, size int64, err error) {
	const journalBytesMax = 256 << 20
	b, err := input.ReadAtMost(path, journalBytesMax)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, 0, fmt.Errorf("read the journal: %w", err)
	}
	b = b[:bytes.LastIndexByte(b, '\n')+1]
	d := json.NewDecoder(bytes.NewReader(b))
	d.DisallowUnknownFields()
	for n := 1; ; n++ {
		var l journalLine
		switch err := d.Decode(&l); {
		case errors.Is(err, io.EOF):
			return pending, int64(len(b)), nil
		case err != nil:
			return nil, 0, fmt.Errorf("read the journal: line %d: %w", n, err)
		case l.Open != nil:
			pending = append(pending, *l.Open)
		case l.Closed > 0:
			closed := func(f PendingFault) bool { return f.ID == l.Closed }
			pending = slices.DeleteFunc(pending, closed)
		default:
			return nil, 0, fmt.Errorf("read the journal: line %d neither opens nor closes a fault", n)
		}
	}
}

// Begin records a fault that is about to be injected. It syncs the record and returns the fault's id.
func (j *Journal) Begin(o PendingFault) (int, error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.last++
	o.ID = j.last
	return o.ID, j.appendLocked(journalLine{Open: &o})
}

// End records that a fault is undone. how gives the reason, for human readers of the file.
func (j *Journal) End(id int, how string) error {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.appendLocked(journalLine{Closed: id, How: how})
}

// Close unlocks the journal. The file stays.
func (j *Journal) Close() error { return j.f.Close() }

// appendLocked appends a line and syncs it.
func (j *Journal) appendLocked(l journalLine) error {
	l.At = time.Now().UTC()
	b, err := json.Marshal(l)
	if err == nil {
		_, err = j.f.WriteAt(append(b, '\n'), j.size)
	}
	if err != nil {
		return fmt.Errorf("journal: %w", err)
	}
	j.size += int64(len(b)) + 1
	return j.f.Sync()
}

// syncDir syncs the directory that contains path.
func syncDir(path string) error {
	dir, err := os.Open(filepath.Dir(path))
	if err != nil {
		return err
	}
	return errors.Join(dir.Sync(), dir.Close())
}
