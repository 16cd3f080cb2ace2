// Package size measures stores that are much larger than their memory. TestHistory counts what calls and background jobs cost
// on one node with a long history. TestOperations backs up, repairs and restores three nodes with limited memory, under load.
// TestThread opens a thread in a long conversation.
//
// How to run them: make bench CASE=history, make bench CASE=thread, and make bench CASE=operations.
package size
