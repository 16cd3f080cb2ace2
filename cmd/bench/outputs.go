package main

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
)

// checkOutputs finds out before the measurements whether their results can be written. It changes no existing file.
func (o *options) checkOutputs() error {
	if err := checkWritable(o.json); err != nil {
		return fmt.Errorf("-json: %w", err)
	}
	if err := checkWritable(o.chat.svg); err != nil {
		return fmt.Errorf("-svg: %w", err)
	}
	if o.chat.keep != "" {
		if err := os.MkdirAll(o.chat.keep, 0o700); err != nil {
			return fmt.Errorf("-keep: %w", err)
		}
	}
	if o.chat.profileDir != "" {
		if err := os.MkdirAll(o.chat.profileDir, 0o755); err != nil {
			return fmt.Errorf("-profile: %w", err)
		}
	}
	return nil
}

// checkWritable returns an error if file can be neither written nor created. An empty name passes.
func checkWritable(file string) error {
	if file == "" {
		return nil
	}
	f, err := os.OpenFile(file, os.O_WRONLY, 0)
	if err == nil {
		return f.Close()
	}
	if !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if f, err = os.OpenFile(file, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o644); err != nil {
		return err
	}
	return errors.Join(f.Close(), os.Remove(file))
}
