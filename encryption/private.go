package encryption

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"
)

// privateBytesMax bounds the size of a file of secrets.
const privateBytesMax = 64 << 10

// ReadPrivate reads a file of secrets. The path must lead to a regular file, possibly through symbolic links. The
// owner must be this process's user or root. The file's group may have access if this process is in that group, as with
// a secret that Kubernetes mounts; other users must have none. If a condition is not met, the error says how to fix the
// file. If the file is missing, the error matches os.ErrNotExist.
func ReadPrivate(path string) (content []byte, err error) {
	// The checks use the open file, so no other file can take its place between a check and the read. O_NONBLOCK keeps
	// the opening of a named pipe from blocking.
	f, err := os.OpenFile(path, os.O_RDONLY|unix.O_NONBLOCK, 0)
	switch {
	case errors.Is(err, os.ErrNotExist):
		return nil, fmt.Errorf("there is no such file: %w", os.ErrNotExist)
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
	groups, err := os.Getgroups()
	if err != nil {
		return nil, fmt.Errorf("list the groups of this process: %w", err)
	}
	if err := checkAccess(path, &st, os.Geteuid(), append(groups, os.Getegid())); err != nil {
		return nil, err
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

// checkAccess returns an error unless the file is private to root, the user uid and the given groups.
func checkAccess(path string, st *unix.Stat_t, uid int, groups []int) error {
	switch perm := st.Mode & 0o777; {
	case perm&0o007 != 0:
		return fmt.Errorf("all users have access (mode %04o); run: chmod 600 %s, or mount it with mode 0440",
			perm, path)
	case perm&0o070 != 0 && !slices.Contains(groups, int(st.Gid)):
		return fmt.Errorf("group %d has access (mode %04o), and this process is not in that group; "+
			"run it in that group, or run: chmod 600 %s", st.Gid, perm, path)
	case int(st.Uid) != uid && st.Uid != 0:
		return fmt.Errorf("it belongs to user %d; it must belong to root or to user %d, "+
			"which runs this process", st.Uid, uid)
	}
	return nil
}

// WritePrivate writes a file that only its owner may read, and makes it durable. Other processes see either the old
// or the new content, also after a crash.
func WritePrivate(path string, content []byte) error {
	return writeAtomically(path, content, func(*os.File) error { return nil })
}

// rewritePrivate is like WritePrivate, for a file that ReadPrivate has accepted. Symbolic links to the file stay, and
// so do its owner and the access of its group: the node that reads the file may depend on them.
func rewritePrivate(path string, content []byte) error {
	path, err := filepath.EvalSymlinks(path)
	if err != nil {
		return err
	}
	var st unix.Stat_t
	if err := unix.Stat(path, &st); err != nil {
		return fmt.Errorf("stat: %w", err)
	}
	return writeAtomically(path, content, func(f *os.File) error {
		if st.Mode&0o070 == 0 {
			return nil
		}
		if err := f.Chown(int(st.Uid), int(st.Gid)); err != nil {
			return fmt.Errorf("keep the owner and the group; run the command as the file's owner: %w", err)
		}
		return f.Chmod(os.FileMode(st.Mode & 0o660))
	})
}

// writeAtomically writes a temporary file with mode 0600, passes it to setAccess, and renames it to path.
func writeAtomically(path string, content []byte, setAccess func(*os.File) error) error {
	f, err := os.CreateTemp(filepath.Dir(path), "."+filepath.Base(path)+"-*") // mode 0600
	if err != nil {
		return err
	}
	_, err = f.Write(content)
	if err = errors.Join(err, setAccess(f), f.Sync(), f.Close()); err == nil {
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
