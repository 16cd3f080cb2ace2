// Package restore makes a new tenant from the state that another had at a moment, as a client with the admin
// credential. The state comes from a backup (FromBackup) or from the running cluster (FromCluster).
//
// Open chooses the moment for one tenant. PlanAll chooses the tenants of a whole archive, and Plan.Run restores them side by
// side.
//
// Source.Copy merges the runs of a backup in key order, and passes each key, record and member on once. It holds at most one frame
// of each incremental run at a time (chainPages). Into passes the rows to package load, and Digest hashes them.
//
// Invariants:
//   - I1. The new tenant serves only after all frames were opened, and all rows stored.
//   - I2. A record that any run shows as redacted, in the tenant or in one that has succeeded it, is loaded without its body.
//     Likewise, a user who was erased loses all memberships, records and annotations from before the erasure (erasures).
//     That includes the runs that wait for a full one. If the archive shows that it may lack erasures, the restore is refused.
//   - I3. The new tenant has the key service and the placement policy of the newest run of the source or its successor
//     before it gets a row.
//   - I4. The new tenant has no default retention that was set after the moment, unless it is the longer one (describeAt).
//   - I5. Without Options.At or Options.Resume, a tenant gets its newest backup or fails. A plan names what it leaves out.
//
// To test: go test ./kv/backup/restore/..., and go test ./chaos/proc -run 'Restore|Clone'
package restore
