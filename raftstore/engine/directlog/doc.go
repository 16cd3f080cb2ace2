// Package directlog writes a write-ahead log so that a sync is one write to the disk.
//
// The ordinary sync of a growing file writes its pages, and then its size and extents. A Writer instead keeps the log's end in
// memory, and a sync writes the last blocks with O_DIRECT and O_DSYNC. It writes zeros ahead of the end, so that most syncs change
// no metadata. The package does not know the log's format, and adds none: the file has the bytes that were written, and then zeros
// or the rest of its former content. Pebble's reader expects both.
//
// The life of a write:
//
//  1. Writer.Write copies the bytes to a buffer. A full buffer goes to the page cache, so a large batch takes the ordinary way.
//  2. Writer.Sync passes the buffer to a Device. If anything has gone to the page cache, or the file must grow, it writes to the
//     page cache and syncs the file instead.
//  3. Disk provides the devices of one store, or none if its file system lacks direct writes. It logs which way it has chosen.
//
// Invariants:
//
//   - I1. Sync returns nil only when all earlier writes are durable.
//   - I2. A write to the disk changes no byte that was synced, and adds only zeros after the log's end.
//   - I3. A failed Write or Sync drops nothing from the buffer, and Write counts exactly the bytes that it has taken.
//   - I4. Only Write and Sync change the file. What was not synced is lost when it is closed, or the process is killed.
//   - I5. The zeros take at most zeroBytes for each file. They are left out if the disk has no room for them.
//   - I6. A disk that hangs blocks only the calling goroutine. So no call that may wait for it bypasses Go's scheduler.
//
// Ownership: one goroutine at a time uses a Writer or a Device. A Disk is safe for concurrent use, and has no goroutine.
//
// How to test it: go test ./raftstore/engine/... also runs the engine's tests of crashes and damage through a Writer. As root,
// go test ./chaos/suite/logdisk cuts the power of a real file system, fills it, and freezes it.
package directlog
