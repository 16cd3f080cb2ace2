package node

import (
	"context"
	"time"

	"github.com/vipkv/vipkv/proto/event"
	"github.com/vipkv/vipkv/proto/wait"
)

// A node that is back within seconds never counts as unreachable, so the placement driver records nothing. The node therefore
// reports its own restarts.

// servingRecord names the store's local record that is 1 from when a process begins to serve until it has stopped in order.
const servingRecord = "serving"

// serveAndNoteStop calls serve, and keeps servingRecord.
func (n *Node) serveAndNoteStop(ctx context.Context) error {
	serving, err := readNumber(n.engine, servingRecord)
	if err == nil {
		err = writeNumber(n.engine, servingRecord, 1)
	}
	if err != nil {
		return err
	}
	if n.crashed = serving != 0; n.crashed {
		n.log.Warn("the previous process did not stop in order")
	}
	if err := n.serve(ctx); err != nil {
		return err
	}
	if err := writeNumber(n.engine, servingRecord, 0); err != nil {
		n.log.Warn("the next start will report a crash, because the stop was not recorded", "error", err)
	}
	return nil
}

// announceRestart records an event, unless this is the node's first start. It waits until the node is ready, and so knows the
// cluster's time.
func (n *Node) announceRestart(ctx context.Context) error {
	if n.bootCount == 1 {
		return nil
	}
	for n.ready() != nil {
		if err := (wait.Real{}).Sleep(ctx, 250*time.Millisecond); err != nil {
			return err
		}
	}
	e := event.Event{Kind: event.Node, Node: n.id.Member.Node, Text: "restarted with version " + n.cfg.Version}
	if n.crashed {
		e.Severity, e.Text = event.Warning, e.Text+" after a crash, a kill or a power loss; see its log"
	}
	n.events.Record(e)
	return nil
}
