package engine

import (
	"bytes"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"slices"
	"syscall"

	"github.com/cockroachdb/pebble/v2"
)

// checkStore returns ErrCorrupt if Pebble would open the store without some of its durable writes (I11). It changes
// nothing, and reads only the manifest and the logs that Pebble is about to read as well. Pebble itself checks that
// all tables exist and have their sizes, before it changes anything.
func (e *pebbleEngine) checkStore() (*pebble.DBDesc, error) {
	fs := e.opts.FS
	desc, err := pebble.Peek(e.dir, fs)
	if err != nil {
		return nil, asDamage(err)
	}
	names, err := fs.List(e.dir)
	if err != nil {
		return nil, err
	}
	synced, err := e.readSynced()
	if err != nil {
		return nil, err
	}
	// Pebble writes its options at the end of every Open, after both markers. Without its markers, it would create a
	// new store and delete the tables.
	options := optionsKind().number(fs.PathBase(desc.OptionsFilename))
	opened := options != 0 || synced.manifest.file != 0
	switch {
	case !desc.Exists && opened:
		return nil, damagef("the file marker.manifest.* is missing")
	case desc.FormatMajorVersion == pebble.FormatDefault && opened:
		return nil, damagef("the file marker.format-version.* is missing")
	case !desc.Exists:
		return desc, nil
	}
	manifest := manifestKind().number(fs.PathBase(desc.ManifestFilename))
	switch {
	case manifest < synced.manifest.file:
		return nil, damagef("marker.manifest.* names %s, which %s has replaced",
			manifestKind().name(manifest), manifestKind().name(synced.manifest.file))
	case manifest == synced.manifest.file:
		if err := e.checkExtent(manifestKind(), synced.manifest); err != nil {
			return nil, err
		}
	}
	firstLog, err := scanManifest(fs, desc.ManifestFilename, manifest)
	if err != nil {
		return nil, asDamage(fmt.Errorf("file %s: %w", manifestKind().name(manifest), err))
	}
	for _, x := range synced.logs {
		if x.file < firstLog {
			continue // it has been flushed
		}
		if err := e.checkExtent(logKind(), x); err != nil {
			return nil, err
		}
	}
	if manifest < options && !hasFirstLog(names, firstLog, options) {
		return nil, damagef("%s needs the log with the number %d, which is missing, or the manifest has lost its end",
			manifestKind().name(manifest), firstLog)
	}
	return desc, nil
}

// hasFirstLog reports whether the oldest log that the manifest needs is among names. This check works without the file
// Synced. It also finds a manifest that has lost the record of a flush, after which the log was deleted.
//
// The Open that wrote the manifest must have ended; options is the number of its options file. The flush within Open
// names a number that no log gets. The first log of that run has a number between that one and options.
func hasFirstLog(names []string, firstLog, options uint64) bool {
	return slices.ContainsFunc(names, func(name string) bool {
		n := logKind().number(name)
		return n != 0 && (n == firstLog || firstLog < n && n < options)
	})
}

// checkExtent returns ErrCorrupt unless the file still begins with the bytes that were synced.
func (e *pebbleEngine) checkExtent(kind fileKind, x extent) error {
	name := kind.name(x.file)
	f, err := e.opts.FS.Open(e.opts.FS.PathJoin(e.dir, name))
	if err != nil {
		return asDamage(err)
	}
	defer f.Close()
	sum := crc32.New(castagnoli())
	n, err := io.Copy(sum, io.LimitReader(f, int64(x.size)))
	switch {
	case err != nil:
		return err
	case uint64(n) < x.size:
		return damagef("file %s has %d bytes, but %d were synced", name, n, x.size)
	case sum.Sum32() != x.crc:
		return damagef("file %s has changed within the %d bytes that were synced", name, x.size)
	}
	return nil
}

// optionsBytesMax is far above the size of Pebble's options file.
const optionsBytesMax = 64 << 10

// lostMarker returns ErrCorrupt if dir, which has the files names but no Marker, was a store.
func lostMarker(fs FS, dir string, names []string) error {
	for _, name := range names {
		if optionsKind().number(name) == 0 {
			continue
		}
		text, err := readStart(fs, fs.PathJoin(dir, name), optionsBytesMax)
		if err == nil && bytes.Contains(text, []byte("comparer="+comparerName+"\n")) {
			return damagef("the file %s is missing", Marker)
		}
	}
	return nil
}

func damagef(format string, args ...any) error {
	return fmt.Errorf("%w: %s", ErrCorrupt, fmt.Sprintf(format, args...))
}

// asDamage wraps an error from reading the store's files in ErrCorrupt, unless the operating system has refused to read
// a file that exists. Pebble marks only some kinds of damage as corruption: not a missing table, for instance, or
// options that it cannot parse.
func asDamage(err error) error {
	var errno syscall.Errno
	if err == nil || errors.Is(err, ErrCorrupt) || errors.As(err, &errno) && errno != syscall.ENOENT {
		return err
	}
	return fmt.Errorf("%w: %w", ErrCorrupt, err)
}
