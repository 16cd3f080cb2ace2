package engine

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"syscall"

	"github.com/cockroachdb/pebble/v2"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/storage"
	"github.com/vipkv/vipkv/proto/version"
)

// FormatVersion is the newest format that this release reads. A store's format is never below the version of its
// cluster, so a binary refuses a store that may hold what it does not know (ADR 0047).
const FormatVersion = uint32(version.Newest)

// Marker is the name of the file that marks a directory as a store.
const Marker = "VIPKV"

const (
	lockName       = "LOCK"
	markerTemp     = Marker + ".tmp"
	markerText     = "This directory is a VIPKV store. Do not change or remove anything in it.\nformat %d\n"
	markerBytesMax = 4096 // the rest of a longer marker is not read
)

// Identity records which cluster and node a store belongs to.
type Identity struct {
	ClusterID     [16]byte
	StoreID       proto.StoreID
	NodeID        proto.NodeID
	FormatVersion uint32
}

const (
	identityKey    = "ident"
	identityLayout = 1                  // the first byte of the record: the version of its layout
	identityLength = 1 + 16 + 8 + 8 + 4 // that byte and the fields of Identity
)

// WriteIdentity writes the store's identity durably. id.FormatVersion becomes the store's format; 0 stands for the
// first. The marker file gets the format before the record does, so a crash never leaves the record ahead.
func WriteIdentity(e Engine, id Identity) error {
	format := uint32(version.Of(id.FormatVersion))
	if p, onDisk := e.(*pebbleEngine); onDisk {
		if err := replaceMarker(p.opts.FS, p.dir, format); err != nil {
			return fmt.Errorf("write the file %s: %w", Marker, classify(err))
		}
	}
	v := append(make([]byte, 0, identityLength), identityLayout)
	v = append(v, id.ClusterID[:]...)
	v = binary.BigEndian.AppendUint64(v, uint64(id.StoreID))
	v = binary.BigEndian.AppendUint64(v, uint64(id.NodeID))
	v = binary.BigEndian.AppendUint32(v, format)
	var b storage.Batch
	b.Set(keys.Store(identityKey), v)
	if err := e.Commit(&b, true); err != nil {
		return fmt.Errorf("write identity: %w", err)
	}
	return nil
}

// RaiseFormat durably raises the format of a store that has an identity. It never lowers it. After an error or a
// crash, calling it again completes the change.
func RaiseFormat(e Engine, format version.Version) error {
	id, err := ReadIdentity(e)
	if err != nil || id.FormatVersion >= uint32(format) {
		return err
	}
	id.FormatVersion = uint32(format)
	return WriteIdentity(e, id)
}

// ReadIdentity returns the store's identity, ErrNoIdentity, a *NewerFormatError or ErrCorrupt.
func ReadIdentity(r storage.Reader) (Identity, error) {
	v, err := r.Get(keys.Store(identityKey))
	if errors.Is(err, storage.ErrNotFound) {
		return Identity{}, ErrNoIdentity
	}
	if err != nil {
		return Identity{}, fmt.Errorf("read identity: %w", err)
	}
	if len(v) != identityLength || v[0] != identityLayout {
		return Identity{}, fmt.Errorf("read identity: %w: %d bytes", ErrCorrupt, len(v))
	}
	id := Identity{
		ClusterID:     [16]byte(v[1:17]),
		StoreID:       proto.StoreID(binary.BigEndian.Uint64(v[17:])),
		NodeID:        proto.NodeID(binary.BigEndian.Uint64(v[25:])),
		FormatVersion: binary.BigEndian.Uint32(v[33:]),
	}
	if id.FormatVersion > FormatVersion {
		return Identity{}, &NewerFormatError{Found: id.FormatVersion, Supported: FormatVersion}
	}
	return id, nil
}

// CheckDir checks whether OpenPebble can open or create a store in dir. It changes nothing. It returns nil for a store
// and for an empty or missing directory. Otherwise the error may match ErrForeignDir, a *NewerFormatError, ErrCorrupt
// or ErrLocked.
func CheckDir(fs FS, dir string) error {
	if err := checkMarker(rereadFS{FS: fs}, dir); err != nil {
		return fmt.Errorf("check store %s: %w", dir, err)
	}
	if _, err := fs.Stat(fs.PathJoin(dir, lockName)); err != nil {
		return nil // without a lock file no process has locked the directory
	}
	l, err := lockDir(fs, dir)
	if err == nil {
		err = l.Close()
	}
	if err != nil {
		return fmt.Errorf("check store %s: %w", dir, err)
	}
	return nil
}

// IsStore reports whether OpenPebble has created a store in dir.
func IsStore(fs FS, dir string) (bool, error) {
	_, err := fs.Stat(fs.PathJoin(dir, Marker))
	if errors.Is(err, os.ErrNotExist) {
		return false, nil
	}
	return err == nil, err
}

// lockDir locks the directory's lock file, and returns ErrLocked if the lock is taken. That case is hard to recognise.
// If another process holds the lock, Pebble returns an errno from fcntl. If this process holds it, Pebble returns an
// error that can be recognised only by its text. An *os.PathError, even with such an errno, means that the file could
// not be created.
func lockDir(fs FS, dir string) (*pebble.Lock, error) {
	l, err := pebble.LockDirectory(dir, fs)
	if err == nil {
		return l, nil
	}
	var path *os.PathError
	held := errors.Is(err, syscall.EAGAIN) || errors.Is(err, syscall.EACCES) || strings.Contains(err.Error(), "lock held")
	if held && !errors.As(err, &path) {
		return nil, fmt.Errorf("%w: %w", ErrLocked, err)
	}
	return nil, fmt.Errorf("lock: %w", err)
}

// checkMarker returns an error unless dir is missing, empty, or a store with a format that this release reads.
func checkMarker(fs FS, dir string) error {
	names, err := fs.List(dir)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	marked, foreign := false, "" // foreign is the smallest of the other names, for the error
	for _, n := range names {
		switch n {
		case Marker:
			marked = true
		case lockName, markerTemp, "lost+found":
			// These are left by an interrupted first start, or created by the file system.
		default:
			if foreign == "" || n < foreign {
				foreign = n
			}
		}
	}
	if !marked && foreign != "" {
		if err := lostMarker(fs, dir, names); err != nil {
			return err
		}
		return fmt.Errorf("%w: it holds %q and no file %s", ErrForeignDir, foreign, Marker)
	}
	if !marked {
		return nil
	}
	return readMarker(fs, fs.PathJoin(dir, Marker))
}

func readMarker(fs FS, path string) error {
	f, err := fs.Open(path)
	if err != nil {
		return err
	}
	text, err := io.ReadAll(io.LimitReader(f, markerBytesMax))
	if cerr := f.Close(); err == nil {
		err = cerr
	}
	if err != nil {
		return err
	}
	for line := range strings.Lines(string(text)) {
		digits, ok := strings.CutPrefix(strings.TrimSpace(line), "format ")
		if !ok {
			continue
		}
		n, err := strconv.ParseUint(digits, 10, 32)
		if err != nil {
			return fmt.Errorf("%w: file %s: %w", ErrCorrupt, Marker, err)
		}
		if uint32(n) > FormatVersion {
			return &NewerFormatError{Found: uint32(n), Supported: FormatVersion}
		}
		return nil
	}
	return fmt.Errorf("%w: file %s names no format", ErrCorrupt, Marker)
}

// writeMarker checks the marker again, now under the lock, and creates it if it is missing. A new store has the
// first format until WriteIdentity gives it that of its cluster.
func writeMarker(fs FS, dir string) error {
	if err := checkMarker(fs, dir); err != nil {
		return err
	}
	if _, err := fs.Stat(fs.PathJoin(dir, Marker)); !errors.Is(err, os.ErrNotExist) {
		return err // nil if the marker exists
	}
	return replaceMarker(fs, dir, uint32(version.First))
}

// replaceMarker writes a temporary file and renames it, so a crash never leaves a partial marker.
func replaceMarker(fs FS, dir string, format uint32) error {
	path, temp := fs.PathJoin(dir, Marker), fs.PathJoin(dir, markerTemp)
	if err := WriteFile(fs, temp, fmt.Appendf(nil, markerText, format)); err != nil {
		return err
	}
	if err := fs.Rename(temp, path); err != nil {
		return err
	}
	return syncDir(fs, dir)
}
