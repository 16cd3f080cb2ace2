// Package host groups what the harness needs from Linux to give each node a machine of its own: a disk, a network
// namespace, limits on CPU and memory, and a sandbox that contains them. Most of its subpackages need root.
package host
