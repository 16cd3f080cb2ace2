package compat

import (
	"archive/tar"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
)

// Unpack extracts a .tar.gz file into the existing directory dir. Only the owner gets access, as a node requires of its
// secrets. Samples are archives because git keeps neither such modes nor empty directories.
func Unpack(archive, dir string) error {
	f, err := os.Open(archive)
	if err != nil {
		return err
	}
	defer f.Close()
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer root.Close()
	if err := extract(f, root); err != nil {
		return fmt.Errorf("unpack %s: %w", archive, err)
	}
	return nil
}

func extract(compressed io.Reader, root *os.Root) error {
	plain, err := gzip.NewReader(compressed)
	if err != nil {
		return err
	}
	for entries := tar.NewReader(plain); ; {
		h, err := entries.Next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		var content []byte
		if h.Typeflag == tar.TypeDir {
			err = root.MkdirAll(path.Clean(h.Name), 0o700)
		} else if content, err = io.ReadAll(entries); err == nil {
			err = root.WriteFile(h.Name, content, 0o600)
		}
		if err != nil {
			return err
		}
	}
}
