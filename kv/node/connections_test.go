package node

import (
	"errors"
	"testing"

	"github.com/vipkv/vipkv/kv/node/member"
	"github.com/vipkv/vipkv/kv/node/peering"
	"github.com/vipkv/vipkv/raftstore"
	"github.com/vipkv/vipkv/raftstore/transport"
)

// A handler that outlived its server connected to another node, and the connection leaked.
func TestNoConnectionIsMadeAfterTheEnd(t *testing.T) {
	c := newConnections(nil)
	c.handshaker = peering.New(peering.Config{})
	if _, err := c.dial(member.Target{Addr: "127.0.0.1:1"}); err != nil {
		t.Fatal(err)
	}
	c.close()
	if _, err := c.dial(member.Target{Addr: "127.0.0.1:1"}); !errors.Is(err, errClosed) {
		t.Errorf("a connection after the end: %v", err)
	}
}

// A log entry that is too large for a message between nodes would end the replication of its range.
func TestLongestLogEntryFitsIntoAMessage(t *testing.T) {
	const overhead = 1 << 20 // of the messages of a batch beside their entries
	entry := raftstore.DefaultConfig().Core.QueueBytesMax
	if need := int(transport.DefaultConfig().BatchBytes) + entry + overhead; need > peerMessageBytesMax {
		t.Errorf("a message may have %d bytes, and the longest batch has %d", peerMessageBytesMax, need)
	}
}
