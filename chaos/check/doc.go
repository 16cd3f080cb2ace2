// Package check judges histories. A Checker reads the operations of a workload and returns a Verdict: pass, or fail
// with anomalies. Each anomaly has a name, a text, and the few operations that show it. A search that ran out of time
// gives the verdict Undecided, and a history in which too little happened gives Void; neither is a pass.
//
//	NewRegisters      reads, writes and compare-and-sets of single keys are linearizable (porcupine)
//	NewStreams        record numbers have no gaps, each acknowledged record is there once, at its number; reads are
//	                  not stale
//	NewSets           acknowledged elements are there, refused ones are not, and reads are not stale
//	NewCounter        sums lie between the acknowledged and the requested additions, and do not go back
//	NewBank           transfers conserve the total in every read of all accounts; no balance is below zero
//	NewTimestamps     isolation by commit and read timestamps: each read sees exactly the newest version, commits follow
//	                  real time, no other write comes between a condition and its write
//	NewLongFork       reads of the same keys see all writes in one order
//	NewCausalReverse  a read that sees a write also sees all writes acknowledged before that write began
//	NewMonotonic      no client sees a key go back
//	NewTenants        no tenant receives a value with another tenant's canary
//	NewMessenger      partial reads of streams, read cursors and inboxes agree
//	NewPresence       a value with a time to live is readable until it expires, and never afterwards
//
// Beside the checkers: Audit compares a history with the final state of the store and resolves operations of unknown
// outcome; Guard makes a run void if too little happened or a fault had no effect; Gaps finds the times
// without an acknowledgement.
//
// An operation of unknown outcome (info) may take effect at any moment after its call, or never. No checker reports an
// anomaly that such an operation would explain. Its effect may be seen, and once it was seen it must stay.
//
// The checkers use only the history, whichever runner has recorded it. They read the real clock only to limit
// searches. How to test it: go test ./chaos/check. The tests simulate a small correct store with a hundred seeds, in
// which no checker may find an anomaly. Then they corrupt its histories in each way that a checker claims to detect.
package check
