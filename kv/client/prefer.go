package client

import (
	"context"

	"google.golang.org/grpc/connectivity"
)

type preferredNodeKey struct{}

// PreferNode returns a context whose administrative calls go to the node with a client address, so that bulk work can use
// all nodes. If the address is empty, or the node fails, they go to the client's endpoints as usual.
func PreferNode(ctx context.Context, address string) context.Context {
	return context.WithValue(ctx, preferredNodeKey{}, address)
}

// preferredNode returns the address from PreferNode, or nil.
func preferredNode(ctx context.Context) []string {
	if address, _ := ctx.Value(preferredNodeKey{}).(string); address != "" {
		return []string{address}
	}
	return nil
}

// Connected reports whether the client has a connection to an address. If it has none, it begins to make one. Behind a
// load balancer or a port forwarding, the address that a node advertises may never be reached.
func (a *Admin) Connected(address string) bool {
	p := a.c.pool
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.allowed(address) || !p.reachableLocked(address, p.world.Now()) || p.mu.endpoints[address] == nil {
		return false
	}
	conn, ok := p.mu.endpoints[address].conn.(*link)
	if !ok { // simulated connections have no state
		return true
	}
	state := conn.GetState()
	if state == connectivity.Idle {
		conn.Connect()
	}
	return state == connectivity.Ready
}
