package faultfs

import (
	"errors"
	"os"
	"sync"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// SmallFS is a file system of a limited size, for tests: a write that does not fit fails with ENOSPC.
type SmallFS struct {
	vfs.FS

	mu       sync.Mutex
	total    uint64            // the size of the file system in bytes
	filled   uint64            // bytes that Fill has taken
	reserved map[string]uint64 // path -> size that File.Preallocate has reserved
	used     uint64            // the size of the files at the last measurement, plus all writes since
	inodes   map[string]int    // path -> a number that it shares with its hard links; absent without any
	links    int               // the last of these numbers
}

// NewSmallFS limits fs to total bytes.
func NewSmallFS(fs vfs.FS, total uint64) *SmallFS {
	return &SmallFS{FS: fs, total: total, reserved: map[string]uint64{}, inodes: map[string]int{}}
}

// Fill simulates another program that fills the disk until only freeBytes are left. It replaces the effect of earlier
// calls.
func (s *SmallFS) Fill(freeBytes uint64) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.filled = 0
	if err := s.measureLocked(); err != nil {
		return err
	}
	s.filled = s.total - min(s.total, s.used+freeBytes)
	return nil
}

// Grow makes the file system larger and undoes Fill.
func (s *SmallFS) Grow(bytes uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.total += bytes
	s.filled = 0
}

// GetDiskUsage implements FS.
func (s *SmallFS) GetDiskUsage(string) (vfs.DiskUsage, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	err := s.measureLocked()
	used := min(s.total, s.used+s.filled)
	return vfs.DiskUsage{TotalBytes: s.total, UsedBytes: used, AvailBytes: s.total - used}, err
}

// measureLocked sets s.used to the total size of all files.
func (s *SmallFS) measureLocked() (err error) {
	s.used, err = s.sizeLocked("/", map[int]bool{})
	return err
}

func (s *SmallFS) sizeLocked(path string, counted map[int]bool) (uint64, error) {
	info, err := s.FS.Stat(path)
	if err != nil {
		return 0, err
	}
	if inode, linked := s.inodes[path]; linked {
		if counted[inode] {
			return 0, nil
		}
		counted[inode] = true
	}
	if !info.IsDir() {
		return max(uint64(info.Size()), s.reserved[path]), nil
	}
	names, err := s.FS.List(path)
	if err != nil {
		return 0, err
	}
	sum := uint64(0)
	for _, name := range names {
		size, err := s.sizeLocked(s.FS.PathJoin(path, name), counted)
		if err != nil && !errors.Is(err, os.ErrNotExist) { // it may have been removed meanwhile
			return 0, err
		}
		sum += size
	}
	return sum, nil
}

// take accounts for a write of the given size, or returns ENOSPC. s.used may be too high, because removals do not lower
// it. So take measures the files again before it fails.
func (s *SmallFS) take(bytes int) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.used += uint64(bytes)
	if s.used+s.filled <= s.total {
		return nil
	}
	if err := s.measureLocked(); err != nil {
		return err
	}
	if s.used += uint64(bytes); s.used+s.filled <= s.total {
		return nil
	}
	s.used -= uint64(bytes)
	return syscall.ENOSPC
}

// Create implements FS.
func (s *SmallFS) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	return s.openFile(name, 0, func() (vfs.File, error) { return s.FS.Create(name, c) })
}

// ReuseForWrite implements FS.
func (s *SmallFS) ReuseForWrite(oldname, newname string, c vfs.DiskWriteCategory) (vfs.File, error) {
	return s.openFile(newname, s.unreserve(oldname), func() (vfs.File, error) {
		return s.FS.ReuseForWrite(oldname, newname, c)
	})
}

func (s *SmallFS) openFile(name string, reserved uint64, open func() (vfs.File, error)) (vfs.File, error) {
	if err := s.take(1); err != nil { // a directory entry needs space as well
		return nil, err
	}
	f, err := open()
	if err != nil {
		return nil, err
	}
	s.reserve(name, reserved)
	s.moveInode(name, "")
	return &smallFile{File: f, fs: s, path: name, reserved: reserved}, nil
}

// Remove implements FS.
func (s *SmallFS) Remove(name string) error {
	s.unreserve(name)
	defer s.moveInode(name, "")
	return s.FS.Remove(name)
}

// Rename implements FS.
func (s *SmallFS) Rename(oldname, newname string) error {
	s.reserve(newname, s.unreserve(oldname))
	s.moveInode(oldname, newname)
	return s.FS.Rename(oldname, newname)
}

// Link implements FS. The new name takes no space.
func (s *SmallFS) Link(oldname, newname string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.FS.Link(oldname, newname); err != nil {
		return err
	}
	if s.inodes[oldname] == 0 {
		s.links++
		s.inodes[oldname] = s.links
	}
	s.inodes[newname] = s.inodes[oldname]
	return nil
}

// moveInode takes a path from its hard links, and puts another in its place unless that is empty.
func (s *SmallFS) moveInode(from, to string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	inode, linked := s.inodes[from]
	delete(s.inodes, from)
	if delete(s.inodes, to); linked && to != "" {
		s.inodes[to] = inode
	}
}

// reserve sets the preallocated size of a file.
func (s *SmallFS) reserve(path string, bytes uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.reserved, path)
	if bytes > 0 {
		s.reserved[path] = bytes
	}
}

// unreserve forgets the preallocated size of a file, and returns that size.
func (s *SmallFS) unreserve(path string) uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	bytes := s.reserved[path]
	delete(s.reserved, path)
	return bytes
}

// smallFile is a file that is open for writing.
type smallFile struct {
	vfs.File
	fs       *SmallFS
	path     string
	written  uint64 // bytes written so far
	reserved uint64 // the size reserved by Preallocate: writes up to it need no more space
}

// Write implements File.
func (f *smallFile) Write(p []byte) (int, error) {
	if f.written+uint64(len(p)) > f.reserved {
		if err := f.fs.take(len(p)); err != nil {
			return 0, err
		}
	}
	f.written += uint64(len(p))
	return f.File.Write(p)
}

// Preallocate implements File.
func (f *smallFile) Preallocate(offset, length int64) error {
	if err := f.fs.take(int(length)); err != nil {
		return err
	}
	f.reserved = uint64(offset + length)
	f.fs.reserve(f.path, f.reserved)
	return nil
}
