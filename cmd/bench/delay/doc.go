// Package delay gives programs on one machine the latencies of a real network and of real disks. The programs need no
// switch for that, because both delays lie below their system calls:
//
//   - A rule routes all packets for 127.0.0.1 through a TUN device. A relay holds each of them, and then passes it on.
//   - A disk is an ext4 file system on a loop device. Its image lies on a FUSE file system, which makes each sync of the image
//     longer. The ext4 has no journal, so a sync of one of its files is one sync of the image.
//
// This works on kernels without netem and dm-delay. The relay and the FUSE server take some time themselves, so Enable measures
// both latencies and shortens its own waits accordingly.
//
// Both run in a child process, which is this program with another environment (see IsChild). The caller must be root, and in a
// sandbox (package sandbox), with which the routes and mounts disappear.
package delay
