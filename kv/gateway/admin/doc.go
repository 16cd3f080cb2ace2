// Package admin serves the calls that manage a cluster and its tenants, including restores, and a tenant's calls about
// its own account. They enter through package admission like all others, which has checked the caller's role before a
// handler runs. The package stores nothing: tenants are in the registry (package tenant), and nodes and ranges are
// reached through Cluster.
package admin
