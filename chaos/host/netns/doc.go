// Package netns simulates a faulty network for chaos tests. Each simulated machine (Host) is a Linux network namespace,
// and a router in the test program connects the namespaces.
//
// Each host is a namespace with one TUN device, a virtual network interface whose packets go to this program. So all
// packets between two hosts pass through the router. The router drops, delays or duplicates them according to the rule
// (Link) for their sender and receiver. It also counts them; the counters are the evidence that a fault had an effect.
// The package needs no firewall rules, no traffic control (tc) and no other program. The caller must be root and in a
// sandbox (package sandbox). This program itself runs on a host called Clients, which uses the sandbox's network
// namespace.
//
// Limitations: packets are never corrupted, only jitter reorders them, bandwidth is unlimited, and there is no IPv6.
//
// A Network leaves nothing behind. The namespaces have no names and the devices are not persistent, so the kernel
// removes them when no process or file descriptor uses them any more, no matter how this program ends.
//
// Goroutines and locks. One goroutine for each host reads packets until Close, and timers send delayed packets. The
// router's mutex guards rules and counters. It is held for one packet at a time, and not during writes.
//
// How to test it: go test ./chaos/host/netns, which needs root for the tests that use real namespaces.
package netns
