// Package report records the service that each tenant gets: its availability, latency and refusals.
//
// It is not a bill (see kv/tenant/usage), and it keeps no single calls.
//
//  1. The monitor passes each attempt at a call to Recorder.Record, which adds it to the tenant's row for this process
//     and step. A step lasts five minutes, and has slots of ten seconds.
//  2. Recorder.Run writes the changed rows to the internal tenant. In rows of the cluster, it also marks the slots in which
//     this node saw all ranges working. These tell an idle tenant from one whose calls could not arrive.
//     While some ranges are down, partial.go records whose they are. While the internal tenant is down, parked.go keeps the rows.
//  3. Six hours after a day has ended, the leader of the system range adds up its rows to one for each tenant (sumDay).
//  4. Reader.Read adds up the stored rows and those that the nodes have not written yet, and then judges each slot.
//  5. A Copier passes the rows of days to backups, and stores those that a restore brings.
//
// Invariants:
//   - I1: A row has one writer and holds totals, so writing it again does no harm. A crash loses at most a minute.
//     Only a scrub and unpark change the rows of other processes, and only in the version that they have read.
//   - I2: Only served calls make a slot available. A lost row can never add available time to a slot without other rows.
//   - I3: A tenant without calls has no row, in memory or stored. All rows expire.
//   - I4: Names are stored only under the tenant's keys, and only in the rows of steps. A user's name is shown only while
//     the tenant's own data has that user, so every way of erasing a user hides it. Recorder.Erase also deletes it.
//   - I5: The cluster's row of a day is written last, and proves that the day's other rows are complete.
//
// Record takes the lock of one shard, and then that of a series. No lock is held across I/O.
//
// The tests of this package use a store in memory. chaos/bubble compares a report with a client's own record.
package report
