// Package chat is the bench's chat workload: its data, its operations, and a chat server's storage calls for each of
// VIPKV and PostgreSQL. It starts no servers and measures no rates; package main does both.
//
//  1. NewData derives tenants, conversations, members and messages from a Size. All systems get the same data.
//  2. Load writes the history into a Store.
//  3. A Run draws operations, sends them to the Store, and checks each answer against what has been written.
//
// docs/internals/chat-benchmark.md describes the method and the schemas. How to test it: `go test ./chat` in cmd/bench.
package chat
