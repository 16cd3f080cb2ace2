package disk

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
)

// PowerOff cuts the disk's power: all unsynced data is lost, and every call on the disk fails until PowerOn. Pause the
// disk's processes first (SIGSTOP), so that they do not notice the failure, and kill them afterwards.
func (d *Disk) PowerOff() error {
	// This file is not synced. The loss of its contents proves that the page cache was lost. Its name may survive,
	// because the sync of any other file commits the whole journal.
	err := os.WriteFile(filepath.Join(d.mount, unsyncedName), []byte(unsyncedText), 0o600)
	if err != nil {
		return fmt.Errorf("power loss: %w", err)
	}
	if err := d.ioctl(shutdownIoctl, shutdownNoFlush); err != nil {
		return fmt.Errorf("power loss: shut the file system down: %w", err)
	}
	d.down = true
	return nil
}

// PowerOn mounts the disk again and checks that unsynced data was lost. evidence describes the result of that check,
// for the run's report. No process may be using the disk.
func (d *Disk) PowerOn() (evidence string, err error) {
	if !d.down {
		return "", errors.New("power on: the disk was not powered off")
	}
	if err := d.Unmount(); err != nil {
		return "", err
	}
	if err := d.mountDevice(); err != nil {
		return "", err
	}
	path := filepath.Join(d.mount, unsyncedName)
	text, err := os.ReadFile(path)
	if err == nil {
		// PowerOff must create a new file, because ext4 writes a truncated file to the disk when it is closed.
		err = os.Remove(path)
	}
	switch {
	case string(text) == unsyncedText:
		return "", errors.New("power loss: the fault had no effect: unsynced data has survived")
	case err != nil && !errors.Is(err, fs.ErrNotExist):
		return "", fmt.Errorf("power on: %w", err)
	}
	return "unsynced data written just before the power loss was gone afterwards", nil
}
