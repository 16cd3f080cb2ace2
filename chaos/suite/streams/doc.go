// Package streams tests with real processes what must hold for all of a tenant's rows: backups, clones, exports and
// digests have every kind of row that is data, and a recovery from a lost majority leaves valid streams.
package streams
