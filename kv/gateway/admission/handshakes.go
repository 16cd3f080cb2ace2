package admission

import (
	"context"
	"net"
	"runtime"
	"time"
)

// A TLS handshake costs as much as ten calls, and a client of HTTP/1.1 opens a connection for each call that it cannot send
// at once. So under overload, handshakes would take all the CPU before the limit on running calls sees any call. While the
// node is short of CPU, each new connection therefore holds one of its address's turns for handshakeGap before it is served.
// Connections beyond anonymousConnsMax are closed meanwhile.
const handshakeGap = 5 * time.Millisecond

// handshakeTurns returns the number of turns of one address.
func handshakeTurns() int { return max(1, min(runtime.GOMAXPROCS(0), runtime.NumCPU())/2) }

// awaitHandshake waits until the connection's first bytes may be read.
func (c *Connection) awaitHandshake() error {
	control := c.control
	if control.cfg.Scheduler == nil || !control.cfg.Scheduler.ShortOfCPU() {
		return nil
	}
	// The connections of an address are bounded, so the wait is too.
	ctx := context.Background()
	if err := control.handshakes.Acquire(ctx, c.address); err != nil {
		return err
	}
	defer control.handshakes.Release(c.address)
	select {
	case <-c.closed:
		return net.ErrClosed
	default:
		return control.cfg.Wait.Sleep(ctx, handshakeGap)
	}
}
