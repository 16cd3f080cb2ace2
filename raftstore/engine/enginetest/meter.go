package enginetest

import (
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// MeteredFS delays all reads of tables, and counts those of iterators. It leaves out compactions and the scrub, whose reads
// no call waits for.
type MeteredFS struct {
	vfs.FS
	// Delay is added to each read, in nanoseconds.
	Delay atomic.Int64
	// Nanos is the sum of the reads' durations. Its growth, divided by the time, is the mean number of reads in flight.
	Reads, Bytes, Nanos atomic.Int64
}

// Open implements vfs.FS.
func (m *MeteredFS) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	f, err := m.FS.Open(name, opts...)
	if err != nil || !strings.HasSuffix(name, ".sst") {
		return f, err
	}
	return meteredFile{f, m, slices.Contains(opts, vfs.RandomReadsOption)}, nil
}

type meteredFile struct {
	vfs.File
	fs      *MeteredFS
	counted bool
}

func (f meteredFile) ReadAt(p []byte, offset int64) (int, error) {
	began := time.Now()
	if delay := f.fs.Delay.Load(); delay > 0 {
		<-time.After(time.Duration(delay))
	}
	n, err := f.File.ReadAt(p, offset)
	if f.counted {
		f.fs.Reads.Add(1)
		f.fs.Bytes.Add(int64(n))
		f.fs.Nanos.Add(int64(time.Since(began)))
	}
	return n, err
}
