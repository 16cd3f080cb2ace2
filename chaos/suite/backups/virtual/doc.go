// Package virtual tests what copies a tenant's data or follows its changes: backups, restores, clones and consumers. It runs real
// nodes in virtual time, as package bubble explains.
//
// To test: make bubble-plain.
package virtual
