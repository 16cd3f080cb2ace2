package node

import (
	"context"
	"errors"
	"fmt"
	"time"

	"google.golang.org/grpc"

	"github.com/vipkv/vipkv/proto/watchdog"
)

// stopSecondsMax is above the sum of a stop's timeouts, and below the time after which the shipped unit of systemd kills.
const stopSecondsMax = 18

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

// runOrAbandon is run with a limit on the time that the node takes to stop. A goroutine that hangs, as in a write to a file, would
// keep the process alive and deaf to signals. Leaving it behind is as safe as a crash.
func (n *Node) runOrAbandon(ctx context.Context) error {
	ended := make(chan error, 1)
	go func() { ended <- n.run(ctx) }() // may outlive this call, as said above
	var cause error
	seconds := stopSecondsMax
	select {
	case err := <-ended:
		return err
	case <-ctx.Done():
	case cause = <-n.failed:
		if _, stalled := errors.AsType[*watchdog.Stall](cause); stalled {
			seconds = 1 // the stop would wait for the same thing
		}
	}
	for seconds > 0 { // counted one by one, so that a pause of the process does not use them up
		select {
		case err := <-ended:
			return err
		case <-time.After(time.Second):
		}
		if !n.closingStore.Load() { // that may take long on a slow disk
			seconds--
		}
	}
	if cause != nil {
		return cause
	}
	return fmt.Errorf("the node has not stopped within %d s, and ends as in a crash; still running: %s", stopSecondsMax, n.loops.running())
}
