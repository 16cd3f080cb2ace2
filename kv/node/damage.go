package node

import (
	"errors"
	"fmt"
	"math/rand/v2"

	"google.golang.org/grpc"

	"github.com/vipkv/vipkv/kv/node/damage"
	"github.com/vipkv/vipkv/raftstore/engine"
)

// toldOfDamageMax is how many other nodes a damaged node tells. One that stores the report is enough.
const toldOfDamageMax = 4

// ErrDiskOutage means that the disk has failed as a whole or for a moment, as a network disk may. The store is not known
// to be damaged, so the node should be started again.
var ErrDiskOutage = errors.New("the disk has had an outage")

func (n *Node) newDamageReports() *damage.Reports {
	return damage.New(damage.Config{System: n.member.SystemKV(), Member: n.member.Peers().Info, Leads: n.member.LeadsSystemRange,
		ClusterVersion: n.member.Version, Events: n.events.Record, Logger: n.log, Registerer: n.metrics})
}

// explainExit takes the error with which the node exits. It marks an outage of the disk, and tells other nodes of damage.
func (n *Node) explainExit(err error) error {
	if unreadable, ok := errors.AsType[*engine.UnreadableError](err); ok && !unreadable.Lasts(n.cfg.FS, n.cfg.DataDir) {
		return fmt.Errorf("%w: %w", ErrDiskOutage, err)
	}
	if !errors.Is(err, engine.ErrCorrupt) || n.gate == nil {
		return err
	}
	var conns []grpc.ClientConnInterface
	others := n.member.Peers().Others(n.id.Member.Node)
	for _, i := range rand.Perm(len(others))[:min(len(others), toldOfDamageMax)] {
		if conn, err := n.conns.dial(others[i]); err == nil {
			conns = append(conns, conn)
		}
	}
	damage.Tell(conns, n.id.Member.Node, n.bootCount, err)
	return err
}
