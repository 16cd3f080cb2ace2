package engine

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"math/bits"

	"github.com/cockroachdb/pebble/v2/record"
)

// The parts of the manifest's format that scanManifest needs and that Pebble does not export. A manifest is a series of
// records, and a record is one or more chunks. A chunk has a checksum of 4 bytes, a length of 2, a type of 1, and data.
const (
	chunkHeaderBytes      = 7
	chunkFull, chunkFirst = 1, 2 // the types of a record's first chunk
	chunkCRCDelta         = 0xa282ead8
	// A record begins with these fields, in this order, if it has them.
	tagComparer, tagFirstLog = 1, 2
)

// manifestTailBytesMax bounds how far behind a bad record scanManifest looks for a good one.
const manifestTailBytesMax = 1 << 20

// scanManifest returns the number of the oldest log that the good records of a manifest need. It accepts a bad record
// only where a crash can leave one. Pebble syncs each record before it writes the next, and uses a manifest only after
// it has synced two records, or one in the first manifest of a store.
func scanManifest(fs FS, path string, number uint64) (firstLog uint64, err error) {
	f, err := fs.Open(path)
	if err != nil {
		return 0, err
	}
	defer f.Close()
	var data bytes.Buffer
	records := record.NewReader(f, 0)
	for good := uint64(0); ; good++ {
		end := records.Offset() // of the good records
		r, err := records.Next()
		if data.Reset(); err == nil {
			_, err = data.ReadFrom(r)
		}
		switch {
		case err == nil:
			firstLog = max(firstLog, firstLogOf(data.Bytes()))
			continue
		case !errors.Is(err, io.EOF) && !record.IsInvalidRecord(err):
			return 0, err
		case good < min(number, 2):
			return 0, fmt.Errorf("the record at byte %d is bad or missing", end)
		}
		tail, err := io.ReadAll(io.NewSectionReader(f, end, manifestTailBytesMax))
		if err != nil {
			return 0, err
		}
		// The bad record itself may begin with a good chunk, after the padding at the end of a block.
		if beginsRecord(tail[min(len(tail), chunkHeaderBytes):]) {
			return 0, fmt.Errorf("the record at byte %d is bad, and good ones follow", end)
		}
		return firstLog, nil
	}
}

// firstLogOf returns the number of the oldest unflushed log that a record names, or 0.
func firstLogOf(rec []byte) uint64 {
	if len(rec) > 0 && rec[0] == tagComparer {
		length, n := binary.Uvarint(rec[1:])
		if n <= 0 || length > uint64(len(rec)-1-n) {
			return 0
		}
		rec = rec[1+n+int(length):]
	}
	if len(rec) == 0 || rec[0] != tagFirstLog {
		return 0
	}
	number, _ := binary.Uvarint(rec[1:])
	return number
}

// beginsRecord reports whether the first chunk of a record lies anywhere in b.
func beginsRecord(b []byte) bool {
	for ; len(b) >= chunkHeaderBytes; b = b[1:] {
		end := chunkHeaderBytes + int(binary.LittleEndian.Uint16(b[4:]))
		if kind := b[6]; kind != chunkFull && kind != chunkFirst || end > len(b) {
			continue
		}
		if bits.RotateLeft32(crc32.Checksum(b[6:end], castagnoli()), 17)+chunkCRCDelta == binary.LittleEndian.Uint32(b) {
			return true
		}
	}
	return false
}
