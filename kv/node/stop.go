package node

import (
	"context"
	"time"

	"google.golang.org/grpc"
)

// retire tells the placement driver that this node is stopping, and transfers the leadership of its ranges
// to other nodes. It does nothing if the node has failed.
func (n *Node) retire(ctx context.Context) {
	if ctx.Err() != nil {
		return
	}
	began := time.Now()
	n.member.Retire(ctx)
	kept := n.handOver(ctx)
	n.log.Info("stopping; leadership was handed over",
		"ranges_still_led", kept, "took", time.Since(began))
}

func (n *Node) handOver(ctx context.Context) (kept int) {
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
