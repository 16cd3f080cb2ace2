// Package clienttest provides an in-memory cluster for tests of code that uses kv/client. Its nodes are real gRPC
// servers on loopback that implement the API documented in proto/vipkv/v1. Tests can inject faults and inspect all
// calls. It keeps no data on disk and replicates nothing. It keeps no old versions, lets nothing expire, and serves
// tenants even after they are suspended or deleted. It has no Watch service.
package clienttest
