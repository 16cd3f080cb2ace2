// Package curl tests the HTTP API of a demo with curl, as docs/develop/http.md uses it.
//
// How to test it: make test-integration.
package curl
