// Package inmemory joins a node's services to one range in memory: admission, the gateway, watches, consumers, the registry
// of tenants and the executor. It replaces only what lies under them: replication, the disk, the timestamp oracle and the
// placement driver. Package clienttest puts it on the network.
//
// A new method of KV, Streams, Conversations or Watch needs no change here. One of Admin or Account is served once it is
// in the list of withoutCluster.
package inmemory
