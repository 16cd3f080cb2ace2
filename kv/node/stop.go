package node

import (
	"context"
	"time"

	"google.golang.org/grpc"
)

// retire notifies the placement driver that this node is stopping, and transfers the leadership of its ranges to other
// nodes. It does nothing if ctx has already ended, which means that a component has failed.
func (n *Node) retire(ctx context.Context) {
	if ctx.Err() != nil {
		return
	}
	began := time.Now()
	n.member.Retire(ctx)
	stillLed := n.handOver(ctx)
	n.log.Info("stopping; leadership was handed over",
		"ranges_still_led", stillLed, "took", time.Since(began))
}

// handOver transfers the leadership of this node's ranges, for at most handOverTimeout. It returns the number of ranges
// that the node still leads although they have other voters.
func (n *Node) handOver(ctx context.Context) (stillLed int) {
	ctx, cancel := context.WithTimeout(ctx, handOverTimeout)
	defer cancel()
	return n.store.HandOver(ctx)
}

// stopServer waits for requests in progress, at most drainTimeout, and stops the server.
func stopServer(s *grpc.Server) {
	t := time.AfterFunc(drainTimeout, s.Stop)
	defer t.Stop()
	s.GracefulStop()
}
