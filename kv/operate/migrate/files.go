package migrate

import (
	"io/fs"
	"slices"
)

const lockName = "LOCK"

// storeFiles lists a store's directory without its subdirectories, which hold no data, and without its lock file.
// Closing a second descriptor of that file would release the process's lock.
type storeFiles struct{ fs.FS }

func (s storeFiles) ReadDir(name string) ([]fs.DirEntry, error) {
	entries, err := fs.ReadDir(s.FS, name)
	return slices.DeleteFunc(entries, func(e fs.DirEntry) bool { return e.IsDir() || e.Name() == lockName }), err
}
