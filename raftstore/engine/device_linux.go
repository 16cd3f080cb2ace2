package engine

import "golang.org/x/sys/unix"

// errStructure is the error with which ext4 and XFS report damaged metadata.
const errStructure = unix.EUCLEAN

// setDirect makes the reads of an open file bypass the page cache, or use it again.
func setDirect(fd uintptr, direct bool) error {
	flags, err := unix.FcntlInt(fd, unix.F_GETFL, 0)
	if err != nil {
		return err
	}
	if flags &^= unix.O_DIRECT; direct {
		flags |= unix.O_DIRECT
	}
	_, err = unix.FcntlInt(fd, unix.F_SETFL, flags)
	return err
}

// evictPages removes a part of a file from the page cache. It is best effort.
func evictPages(fd uintptr, offset, length int64) {
	_ = unix.Fadvise(int(fd), offset, length, unix.FADV_DONTNEED)
}

// readCached reads as much of p as it can without waiting for the disk. That is nothing on a file system that cannot
// tell. It leaves errors to the ordinary read of the rest.
func readCached(fd uintptr, p []byte, offset int64) int {
	n, _ := unix.Preadv2(int(fd), [][]byte{p}, offset, unix.RWF_NOWAIT)
	return max(n, 0)
}
