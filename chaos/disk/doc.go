// Package disk gives each node of a run a disk of its own: an ext4 file system in a file, on a loop device. The disk
// can lose power, stall, fill up, and be searched.
//
// The faults. Power loss: the file system is shut down without writing its journal (EXT4_IOC_SHUTDOWN). The kernel's
// page cache is lost, so after the next mount only synced data exists. The processes that use the disk must be paused
// (SIGSTOP) before PowerOff and killed after it. Stall: writers block until Thaw (FIFREEZE). Full: a file takes the
// free space. Package limits makes writes slow.
//
// To make single operations fail, use the product's build with fault points (VIPKV_FAULT_FS) instead.
//
// Leftovers: none, however the program ends. The image file is removed once it is attached, the device detaches
// itself when its last user is gone, and the mount is in the program's own mount namespace (package sandbox). A frozen
// file system would keep processes from ending, so a child process thaws it on a timeout or when this program ends.
//
// A Disk must be used by one goroutine.
//
// How to test it: go test ./chaos/disk, as root.
package disk
