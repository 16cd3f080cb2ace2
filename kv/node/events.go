package node

import (
	"context"

	"github.com/vipkv/vipkv/kv/activity/events"
	"github.com/vipkv/vipkv/proto/version"
)

// newEvents returns the buffer of this node's events. It is made before the member, which records into it.
func (n *Node) newEvents() *events.Log {
	return events.New(events.Config{Node: n.id.Member.Node, Keep: n.cfg.EventsKeep, Logger: n.log,
		Registerer: n.metrics, NowMs: func() int64 { return n.member.ClusterMs() },
		ClusterVersion: func() version.Version { return n.member.Version() }})
}

func (n *Node) storeEvents(ctx context.Context) error { return n.events.Run(ctx, n.internal) }
