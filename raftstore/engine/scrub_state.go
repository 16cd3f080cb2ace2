package engine

import (
	"encoding/json"
	"errors"
	"io"
	"os"
	"time"

	"github.com/vipkv/vipkv/proto/version"
)

const (
	scrubFile         = "SCRUB"
	scrubFileBytesMax = 1024
)

// scrubState is the content of scrubFile. Tables never change, and newer ones have higher numbers. The zero value makes a
// new scrub begin at once.
type scrubState struct {
	// The scrub in progress has yet to verify the files with the numbers in (After, Last]. Last is 0 between two scrubs.
	After uint64 `json:"after"`
	Last  uint64 `json:"last"`
	// LeftOut is true if the newest scrub could not read a table.
	LeftOut bool  `json:"left_out"`
	EndedMs int64 `json:"ended_ms"` // by the wall clock; 0 during a scrub
}

// decodeScrub refuses a state that no scrub saves, because that would make it skip tables.
func decodeScrub(r io.Reader) (s scrubState, err error) {
	err = json.NewDecoder(io.LimitReader(r, scrubFileBytesMax)).Decode(&s)
	if err == nil && (s.After > s.Last || s.Last != 0 && s.EndedMs != 0) {
		err = errors.New("its fields contradict each other")
	}
	return s, err
}

// rest returns the time from the end of the scrub to the next one.
func (s scrubState) rest() time.Duration {
	if s.LeftOut {
		return scrubRetry
	}
	return scrubInterval
}

// dueIn returns what is left of the rest. If the clock was set back, the next scrub is due.
func (s scrubState) dueIn() time.Duration {
	if rested := time.Since(time.UnixMilli(s.EndedMs)); rested >= 0 {
		return s.rest() - rested
	}
	return 0
}

// scrubReader reads without closeMu, which Close holds while it waits for the scrub.
type scrubReader struct{ *pebbleEngine }

func (r scrubReader) Get(key []byte) ([]byte, error) { return copyValue(r.db.Get(key)) }

// remembersScrubs reports whether the store uses scrubFile.
func (e *pebbleEngine) remembersScrubs() bool {
	if e.fail.get() != nil || e.db.Metrics().Total().TablesSize <= e.opts.ScrubAtStartBytes {
		return false
	}
	id, err := ReadIdentity(scrubReader{e})
	return err == nil && id.FormatVersion >= uint32(version.Resumption)
}

func (e *pebbleEngine) loadScrub() (s scrubState) {
	if !e.remembersScrubs() {
		return s
	}
	f, err := e.opts.FS.Open(e.opts.FS.PathJoin(e.dir, scrubFile))
	if err == nil {
		s, err = decodeScrub(f)
		err = errors.Join(err, f.Close())
	}
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		e.opts.Logger.Warn("cannot read the progress of the scrub, which begins again", "error", err)
		return scrubState{}
	}
	return s
}

// saveScrub is best effort: an older state only makes the scrub repeat some tables.
func (e *pebbleEngine) saveScrub(s scrubState) {
	if !e.remembersScrubs() {
		return
	}
	fs, path := e.opts.FS, e.opts.FS.PathJoin(e.dir, scrubFile)
	content, _ := json.Marshal(s) // cannot fail for these types
	err := WriteFile(fs, path+".tmp", content)
	if err == nil {
		err = errors.Join(fs.Rename(path+".tmp", path), syncDir(fs, e.dir))
	}
	if err != nil {
		e.opts.Logger.Warn("cannot save the progress of the scrub", "error", err)
	}
}
