// Package history defines the record of clients' operations and their results. The simulator, tests with real
// processes and live clusters all write it, and checkers read nothing else.
//
// A history is newline-delimited JSON, one Op a line, in the order in which operations ended. All times are of one
// monotonic clock. There are three outcomes, and a recorder must never guess which one applies:
//
//	ok    it took effect, or read the recorded result
//	fail  it certainly did not take effect
//	info  its outcome is unknown; it may still take effect at any later time
//
// An operation with the outcome info counts as in flight for ever, so its client continues under a new number. Values
// are unique over the whole history, so that each value read identifies its write.
package history
