// Package chat tests the chat application with two browsers on a cluster of real processes.
//
// How to test it: make test-integration. It needs Debian's chromium.
package chat
