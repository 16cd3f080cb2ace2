// Package readiness defines what a node tells callers without a credential about its contact with the cluster.
//
// The standard call grpc.health.v1.Health/Check for the service name Service answers SERVING if the node is ready, as
// /readyz defines it. The trailers of the answer carry a Report. It names nodes by id only, and holds no address.
package readiness

import (
	"strconv"

	"google.golang.org/grpc/metadata"
)

// Service is the service name for the health check. Nodes that do not know it answer NotFound.
const Service = "ready"

// The names of the trailers. Each value is a decimal number.
const (
	nodeTrailer      = "vipkv-node"
	nodesTrailer     = "vipkv-nodes"
	unreachedTrailer = "vipkv-unreached" // once for each node
)

// unreachedMax bounds the nodes that the trailers list, so that they stay below the 8 KiB that gRPC clients accept.
const unreachedMax = 100

// Report is a node's own view of the cluster.
type Report struct {
	Node      uint64   // the id of the answering node
	Nodes     int      // the number of members that it knows, itself included
	Unreached []uint64 // the ids of the members that do not answer its pings; at most 100 are sent
}

// Trailers encodes the report.
func (r Report) Trailers() metadata.MD {
	md := metadata.Pairs(nodeTrailer, strconv.FormatUint(r.Node, 10), nodesTrailer, strconv.Itoa(r.Nodes))
	for _, id := range r.Unreached[:min(len(r.Unreached), unreachedMax)] {
		md.Append(unreachedTrailer, strconv.FormatUint(id, 10))
	}
	return md
}

// FromTrailers decodes a report. Fields whose trailers are missing or are not numbers stay empty.
func FromTrailers(md metadata.MD) (r Report) {
	numbers := func(name string, bits int) (all []uint64) {
		for _, text := range md.Get(name) {
			if n, err := strconv.ParseUint(text, 10, bits); err == nil {
				all = append(all, n)
			}
		}
		return all
	}
	if n := numbers(nodeTrailer, 64); len(n) > 0 {
		r.Node = n[0]
	}
	if n := numbers(nodesTrailer, 31); len(n) > 0 {
		r.Nodes = int(n[0])
	}
	r.Unreached = numbers(unreachedTrailer, 64)
	return r
}
