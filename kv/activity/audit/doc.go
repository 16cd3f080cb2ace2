// Package audit keeps a tamper-evident record of administration, denials and key use.
//
// A record is a line of JSON with an HMAC, which also covers the HMAC of the record before it. Each run of a node is
// one such chain, and its first record names the last one of the previous run. Log.Run appends records to files in the
// data directory, and Log.Copy copies them to the node's stream in the internal tenant. Service reads both, and a
// Verifier checks a sequence of lines.
//
// Invariants:
//
//	I1. A change runs only after its record is synced, unless it is one that mends a cluster (Log.Begin).
//	I2. No call waits for the stream, so the record needs no majority.
//	I3. Only synced records are copied, so a crash never leaves the stream ahead of the files.
//	I4. Denials add a bounded number of records per hour, whatever callers send (counter).
//	I5. A file is removed only after its records were copied.
//	I6. The runs of a scheduled job add no records for each tenant. A node names each tenant once a day (routines).
//	I7. Records that expire while they are exported or verified cause neither a finding nor an error.
//
// How to test it: go test ./kv/activity/audit.
package audit
