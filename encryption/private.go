package encryption

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// privateBytesMax bounds the size of a file of secrets.
const privateBytesMax = 64 << 10

// ReadPrivate reads a file of secrets. The file must be a regular file, not a symbolic link. Only its owner may have
// access, and the owner must be this process's user or root. If a condition is not met, the error says how to fix the
// file. If the file is missing, the error matches os.ErrNotExist.
func ReadPrivate(path string) (content []byte, err error) {
	// The checks use the open file, so no other file can take its place between a check and the read. O_NONBLOCK keeps
	// the opening of a named pipe from blocking.
	f, err := os.OpenFile(path, os.O_RDONLY|unix.O_NOFOLLOW|unix.O_NONBLOCK, 0)
	switch {
	case errors.Is(err, os.ErrNotExist):
		return nil, fmt.Errorf("there is no such file: %w", os.ErrNotExist)
	case errors.Is(err, unix.ELOOP):
		return nil, errors.New("it is a symbolic link; give the path of the file itself")
	case err != nil:
		return nil, err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	var st unix.Stat_t
	if err := unix.Fstat(int(f.Fd()), &st); err != nil {
		return nil, fmt.Errorf("stat: %w", err)
	}
	if st.Mode&unix.S_IFMT != unix.S_IFREG {
		return nil, errors.New("it is not a regular file")
	}
	if perm := st.Mode & 0o777; perm&0o077 != 0 {
		return nil, fmt.Errorf("users other than its owner have access (mode %04o); run: chmod 600 %s",
			perm, path)
	}
	if uid := os.Geteuid(); int(st.Uid) != uid && st.Uid != 0 {
		return nil, fmt.Errorf("it belongs to user %d; it must belong to root or to user %d, "+
			"which runs this process", st.Uid, uid)
	}
	content, err = io.ReadAll(io.LimitReader(f, privateBytesMax+1))
	if err != nil {
		return nil, err
	}
	if len(content) > privateBytesMax {
		return nil, fmt.Errorf("it is longer than %d bytes; is it the right file?", privateBytesMax)
	}
	return content, nil
}

// WritePrivate writes a file that only its owner may read, and makes it durable. Other processes see either the old
// or the new content, also after a crash.
func WritePrivate(path string, content []byte) error {
	f, err := os.CreateTemp(filepath.Dir(path), "."+filepath.Base(path)+"-*") // mode 0600
	if err != nil {
		return err
	}
	_, err = f.Write(content)
	if err = errors.Join(err, f.Sync(), f.Close()); err == nil {
		err = os.Rename(f.Name(), path)
	}
	if err != nil {
		return errors.Join(err, os.Remove(f.Name()))
	}
	return syncDir(filepath.Dir(path))
}

// MakePrivateDir creates a directory and any missing parents, accessible only to their owner, and makes them durable.
func MakePrivateDir(path string) error {
	err := os.Mkdir(path, 0o700)
	if errors.Is(err, os.ErrNotExist) {
		if err = MakePrivateDir(filepath.Dir(path)); err == nil {
			err = os.Mkdir(path, 0o700)
		}
	}
	if errors.Is(err, os.ErrExist) {
		return nil
	}
	if err != nil {
		return err
	}
	return syncDir(filepath.Dir(path))
}

func syncDir(path string) error {
	dir, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(dir.Sync(), dir.Close())
}
