// Package netns gives each machine of a run a network of its own: Linux network namespaces, connected by a router in
// this program.
//
// Each host is a namespace with one TUN device, and the router reads the device's other end. So all packets between two
// hosts pass through the router. It drops, delays or duplicates them according to the rule (Link) for their sender and
// receiver. It also counts them; the counters are the evidence that a fault had an effect. This needs no firewall, no
// queueing discipline and no other program. The caller must be root and in a sandbox (package sandbox). This program
// itself is also a host, called Clients. That host uses the sandbox's network namespace.
//
// Limits: packets are never corrupted, they are reordered only by jitter, bandwidth is unlimited, and there is no IPv6.
//
// A Network leaves nothing behind. The namespaces have no names and the devices are not persistent, so the kernel
// removes them when no process or file descriptor uses them any more, no matter how this program ends.
//
// Goroutines and locks. One goroutine for each host reads packets until Close, and timers send delayed packets. The
// router's mutex guards rules and counters. It is held for one packet at a time, and not during writes.
//
// How to test it: go test ./chaos/netns, which needs root for the tests that use real namespaces.
package netns
