// Package check judges histories (see package history). A Checker reads the operations of a workload and returns a
// Verdict: pass, or fail with anomalies. Each anomaly has a name, a text, and the few operations that show it. If a
// search runs out of time, the outcome is Undecided. If the history has too few operations to prove anything, the
// outcome is Void. Neither is a pass. The checkers, and the properties that they check, are:
//
//	NewRegisters      reads, writes and compare-and-sets of single keys are linearizable (porcupine)
//	NewStreams        record numbers have no gaps; each acknowledged record occurs once, with the acknowledged
//	                  number; reads are not stale
//	NewSets           acknowledged elements are present, refused ones are absent, and reads are not stale
//	NewCounter        a counter includes every acknowledged addition and no refused one, and never decreases
//	NewBank           every read of all accounts sees the same total; no balance is below zero
//	NewTimestamps     each read sees the newest version at its timestamp; timestamps follow real time; a key does not
//	                  change between the read and the commit of a conditional write
//	NewLongFork       reads of the same keys see all writes in one order
//	NewCausalReverse  a read that sees a write also sees all writes acknowledged before that write began
//	NewMonotonic      no client reads an older version of a key than it has seen before
//	NewTenants        no tenant receives a value of another tenant (see CanaryValue)
//	NewMessenger      partial reads of streams, the users' cursors and their inboxes are consistent
//	NewConversations  only members send; inboxes and devices agree with the members and the records; a cursor never
//	                  decreases; each acknowledged message is stored once, with its sender
//	NewPresence       a value with a time to live is readable until it expires, and never afterwards
//
// Three functions are not Checkers. Audit compares a history with the final state of the store, and resolves operations
// of unknown outcome. Guard makes a run void if too little happened or a fault had no effect. Gaps finds the periods in
// which no operation was acknowledged.
//
// An operation is called acknowledged if its outcome is ok, and refused if its outcome is fail. An operation of unknown
// outcome (info) may take effect at any moment after its call, or never. No checker reports an anomaly that such an
// operation would explain. But once a read has seen the operation's effect, later reads must see it too. An operation
// begins at Op.Invoke and ends at Op.Return.
//
// A register is a single key that is read and overwritten. The version of a value is the commit timestamp of its write.
// A record of a stream has a number, which counts from 1, and an id, which the client chooses and repeats in retries.
//
// The checkers use only the history. They read the real clock only to limit the duration of searches.
//
// How to test it: go test ./chaos/check. The tests simulate a small correct store with a hundred seeds, and all
// checkers must pass its histories. Then the tests corrupt these histories in each way that a checker claims to detect.
package check
