// Package disk gives each node of a run a disk of its own: an ext4 file system in an image file, on a loop device. A
// test can search the whole disk for a byte pattern, and can inject faults.
//
// The faults are:
//   - Power loss (PowerOff). The file system is shut down without writing its journal (EXT4_IOC_SHUTDOWN). The kernel's
//     page cache is lost, so after the next mount only synced data exists. The processes that use the disk must be
//     paused (SIGSTOP) before PowerOff, and killed after it.
//   - Stall (Freeze). Writers block until Thaw (FIFREEZE).
//   - Full disk (Fill). A file takes up all free space.
//
// To make writes slow, use package limits. To make single operations fail, build vipkv with the tag chaos and set the
// environment variable VIPKV_FAULT_FS.
//
// A Disk leaves nothing behind, no matter how the program ends. The image file is unlinked as soon as the loop device
// has opened it, the device detaches itself when its last user is gone, and the mount is in the program's own mount
// namespace (package sandbox). A process that is blocked on a frozen file system cannot be killed. So Freeze starts a
// child process, the watchdog, which thaws the file system after a timeout, or when this program ends.
//
// A Disk must be used by one goroutine.
//
// How to test it: go test ./chaos/host/disk, as root.
package disk
