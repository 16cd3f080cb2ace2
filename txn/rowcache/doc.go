// Package rowcache keeps the newest versions of rows in the memory of their range's leader, so that most commands need
// no view of the store and no seek.
//
// It knows nothing of commands. It is a storage.View in front of the store, and it follows the store by reading the
// batches that the leader proposes. mvcc.CellOf says which rows it holds. Values stay sealed, as on the disk, except in two
// kinds of cells: the members of a small conversation (conversation.go), and a stream's latest page (page.go). A Pass reads
// cells without a view.
//
// Terms:
//
//   - A cell is the unit of the cache: one key, or all keys with a prefix. It has the newest version of each, so it
//     also knows which of them do not exist. A cell with an intent is not used, and only a sparse one stays cached.
//   - A family is a stream, a user's list of joined streams, or one other key (mvcc.FamilyOf).
//   - A stripe tracks the changes to the families that hash to it. A wide stripe does so for a tenant's part of a range.
//   - A tick is a reading of a counter that grows with the end of each change.
//   - A stamp is a range's id, term and epoch.
//
// The life of a row:
//  1. A command takes a tick (Cache.Now), checks that its store leads the range, and makes a View.
//  2. The View's iterator misses the row's cell. It opens a view of the store, and reads the cell from it. When the
//     iterator is closed without an error, it adds the cell, unless its stripes have changed since the tick.
//  3. Cache.Begin marks the stripes of a batch before the batch is proposed. Views now pass these cells by.
//  4. Change.End applies the batch to the cached cells, or drops them if the proposal has failed, and frees the stripes.
//
// Invariants:
//
//	I1. A cell is used only under the stamp under which it was read. Under one stamp, only this store's proposals change
//	    the range, and each of them passes through Begin and End. So elections, splits, merges and range snapshots need
//	    no handling, and neither does any particular command.
//	I2. While no change is in progress in its stripes, a cell that may be used equals the store. If End cannot tell the
//	    new content from the batch, it drops the cell.
//	I3. A View shows one state of the range, or fails. It uses a cell only if its stripes have not changed since the
//	    tick. When it opens the store, it checks that this still holds for the cells that it has used.
//
// The package has no goroutines. Stripes are atomic, and package slab locks the cells.
//
// To test: go test ./txn/rowcache compares views with the store under random changes. The simulator and the lifecycle
// test run with caches of several sizes.
//
// Decided in ADR 0029.
package rowcache
