// Package balancer tests the SDKs for Go, TypeScript and Python behind one address. Its test puts HAProxy in front of three
// nodes, and cuts off, freezes and kills the node that the clients are connected to.
//
// How to test it: make test-clients ONLY=balancer.
package balancer
