package store

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"github.com/vipkv/vipkv/encryption"
)

// dir is a Store in a directory, which only its owner may read.
type dir struct{ root string }

func openDir(path string) (Store, error) {
	root, err := filepath.Abs(path)
	return dir{root}, err
}

func (d dir) String() string { return "dir:" + d.root }

func (d dir) path(name string) string { return filepath.Join(d.root, filepath.FromSlash(name)) }

func (d dir) wrap(action, name string, err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, syscall.ENOSPC), errors.Is(err, syscall.EDQUOT):
		err = fmt.Errorf("%w (%w)", ErrFull, err)
	case errors.Is(err, fs.ErrNotExist) && action == "read":
		err = ErrMissing
	case errors.Is(err, io.EOF):
		err = ErrShort
	}
	return fmt.Errorf("%s %s/%s: %w", action, d, name, err)
}

func (d dir) Put(ctx context.Context, name string, data []byte) error {
	err := ctx.Err()
	if err == nil {
		err = encryption.MakePrivateDir(filepath.Dir(d.path(name)))
	}
	if err == nil {
		err = encryption.WritePrivate(d.path(name), data)
	}
	return d.wrap("write", name, err)
}

func (d dir) Get(ctx context.Context, name string) ([]byte, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	data, err := os.ReadFile(d.path(name))
	return data, d.wrap("read", name, err)
}

func (d dir) GetRange(ctx context.Context, name string, offset, length int64) ([]byte, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	f, err := os.Open(d.path(name))
	if err != nil {
		return nil, d.wrap("read", name, err)
	}
	data := make([]byte, length)
	_, err = f.ReadAt(data, offset)
	return data, d.wrap("read", name, errors.Join(err, f.Close()))
}

func (d dir) List(ctx context.Context) (objects []Object, err error) {
	// The trailing separator makes the walk follow a root that is a symbolic link.
	err = filepath.WalkDir(d.root+string(filepath.Separator), func(path string, e fs.DirEntry, err error) error {
		if e != nil && e.Name() == "lost+found" { // only root may read it
			return fs.SkipDir
		}
		var info fs.FileInfo
		if err == nil && !e.IsDir() {
			info, err = e.Info()
		}
		if errors.Is(err, fs.ErrNotExist) { // not made yet, or deleted meanwhile
			return nil
		}
		if err != nil || info == nil {
			return errors.Join(err, ctx.Err())
		}
		name, err := filepath.Rel(d.root, path)
		objects = append(objects, Object{Name: filepath.ToSlash(name), Size: info.Size(), Modified: info.ModTime()})
		return err
	})
	return objects, d.wrap("list", "", err)
}

func (d dir) Delete(_ context.Context, name string) error {
	if err := os.Remove(d.path(name)); errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return d.wrap("delete", name, err)
	}
	parent := filepath.Dir(d.path(name))
	f, err := os.Open(parent)
	if err == nil {
		err = errors.Join(f.Sync(), f.Close())
	}
	if filepath.Dir(filepath.Dir(parent)) == d.root {
		_ = os.Remove(parent) // the folder of a run; fails until it is empty
	}
	return d.wrap("delete", name, err)
}
