// Package stalls tests that one stuck thing stalls nothing else: make stalls.
//
// Each test makes one thing hang, answer slowly or fill up, while calls of all kinds begin at a fixed rate. Those that do not need
// the thing must succeed promptly: throughout, or from ten seconds on if a node has to make way. docs/operate/outages.md has the
// table that these tests prove.
//
// Most tests run in virtual time. That stands still while a goroutine waits for a mutex or a real socket, so the tests of locks,
// Vault and the trace collector use real time, and those of the log and of starved nodes use real processes.
package stalls
