package store

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"iter"
	"os"
	"path"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/vipkv/vipkv/encryption"
	"github.com/vipkv/vipkv/proto/input"
)

// dir is a Store in a directory, which only its owner may read.
type dir struct{ root string }

func openDir(path string) (Store, error) {
	root, err := filepath.Abs(path)
	return dir{root}, err
}

func (d dir) String() string { return "dir:" + d.root }

func (d dir) Server() string { return "" }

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
	case (errors.Is(err, fs.ErrPermission) || errors.Is(err, syscall.EROFS)) && (action == "write" || action == "delete"):
		err = fmt.Errorf("%w (%w)", ErrRefused, err)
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
	data, err := input.ReadAtMost(d.path(name), getBytesMax)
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

func (d dir) Has(ctx context.Context, name string) (bool, error) {
	_, err := os.Lstat(d.path(name))
	if errors.Is(err, fs.ErrNotExist) {
		return false, ctx.Err()
	}
	return err == nil, d.wrap("look for", name, err)
}

func (d dir) List(ctx context.Context, prefix string, enter func(string) bool) iter.Seq2[Object, error] {
	return func(yield func(Object, error) bool) { d.list(ctx, prefix, "", enter, yield) }
}

func (d dir) ListFrom(ctx context.Context, folder, start string, enter func(string) bool) iter.Seq2[Object, error] {
	return func(yield func(Object, error) bool) { d.list(ctx, folder, start, enter, yield) }
}

// list is List and ListFrom. It returns false if the list has ended early.
func (d dir) list(ctx context.Context, prefix, after string, enter func(string) bool, yield func(Object, error) bool) bool {
	folder, start := path.Split(prefix)
	for e, err := range entries(d.path(folder)) {
		var info fs.FileInfo
		switch err = cmp.Or(err, ctx.Err()); {
		case err != nil:
		case !strings.HasPrefix(e.Name(), start), e.IsDir() && e.Name()+"/" < after, !e.IsDir() && e.Name() <= after:
			continue
		case !e.IsDir():
			info, err = e.Info()
		case enter != nil && enter(e.Name()) && !d.list(ctx, folder+e.Name()+"/", "", nil, yield):
			return false
		default:
			continue
		}
		if errors.Is(err, fs.ErrNotExist) { // not made yet, or deleted meanwhile
			continue
		} else if err != nil {
			yield(Object{}, d.wrap("list", folder, err))
			return false
		}
		if !yield(Object{Name: folder + e.Name(), Size: info.Size(), Modified: info.ModTime()}, nil) {
			return false
		}
	}
	return true
}

// entries yields the entries of a directory, without keeping all of them in memory.
func entries(directory string) iter.Seq2[fs.DirEntry, error] {
	return func(yield func(fs.DirEntry, error) bool) {
		f, err := os.Open(directory)
		if err == nil {
			defer f.Close()
		}
		for err == nil {
			var page []fs.DirEntry
			page, err = f.ReadDir(1000)
			for _, e := range page {
				if !yield(e, nil) {
					return
				}
			}
		}
		if !errors.Is(err, io.EOF) {
			yield(nil, err)
		}
	}
}

func (d dir) Purge(ctx context.Context, prefix string) error {
	folder, start := path.Split(prefix)
	var names []string
	for _, prefix := range []string{prefix, folder + "." + start} {
		for o, err := range d.List(ctx, prefix, nil) {
			if err != nil {
				return err
			}
			names = append(names, o.Name)
		}
	}
	for _, name := range names {
		if err := d.Delete(ctx, name); err != nil {
			return err
		}
	}
	return nil
}

func (d dir) Delete(ctx context.Context, name string) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	if err := os.Remove(d.path(name)); errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return d.wrap("delete", name, err)
	}
	parent := filepath.Dir(d.path(name))
	f, err := os.Open(parent)
	if err == nil {
		err = errors.Join(f.Sync(), f.Close())
	} else if errors.Is(err, fs.ErrNotExist) { // another deletion has removed the empty folder
		return nil
	}
	if filepath.Dir(filepath.Dir(parent)) == d.root {
		_ = os.Remove(parent) // the folder of a run; fails until it is empty
	}
	return d.wrap("delete", name, err)
}
