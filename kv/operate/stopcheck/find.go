package stopcheck

import (
	"errors"
	"fmt"
	"net"
	"strings"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// ErrAmbiguous means that several nodes have a name.
var ErrAmbiguous = errors.New("it fits several nodes")

// Find returns the id of the node with a name: an address that it advertises, the host of one, or the first labels of
// that host, such as the name of a pod. Of the nodes that have had the same peer address, it returns the newest. It
// fails with ErrNoSuchNode or ErrAmbiguous.
func Find(nodes []*vipkvpb.Node, name string) (uint64, error) {
	var found *vipkvpb.Node
	for _, n := range nodes {
		switch {
		case !names(name, n.ClientAddress) && !names(name, n.PeerAddress) && !names(name, n.HttpAddress):
		case found != nil && found.PeerAddress != n.PeerAddress:
			return 0, fmt.Errorf("node %q: %w, such as %d and %d", name, ErrAmbiguous, found.Id, n.Id)
		case found == nil || n.Id > found.Id:
			found = n
		}
	}
	if found == nil {
		return 0, fmt.Errorf("node %q: %w", name, ErrNoSuchNode)
	}
	return found.Id, nil
}

// names reports whether a name, with or without a port, stands for an address.
func names(name, address string) bool {
	host, port, err := net.SplitHostPort(strings.ToLower(address))
	if err != nil {
		return false
	}
	if h, p, err := net.SplitHostPort(name); err == nil && p == port {
		name = h
	}
	name = strings.ToLower(name)
	return name == host || net.ParseIP(host) == nil && strings.HasPrefix(host, name+".")
}
