// Package history defines the record of clients' operations and their results. The simulator, tests with real
// processes and live clusters all write it, and checkers read nothing else.
//
// A history is newline-delimited JSON, one Op per line, in the order in which operations ended. All times come from one
// monotonic clock. There are three outcomes, and a recorder must never guess which one applies:
//
//	ok    the operation took effect; a read returned the recorded result
//	fail  the operation certainly did not take effect
//	info  the outcome is unknown; the operation may still take effect at any later time
//
// An operation with the outcome info counts as in flight for ever. Each client has at most one operation in flight, so
// after such an operation the client continues under a new number (Op.Client). Values are unique over the whole
// history, so that each value read identifies its write. An operation is called acknowledged if its outcome is ok.
package history
