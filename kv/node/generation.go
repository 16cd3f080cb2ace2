package node

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/vipkv/vipkv/kv/node/member"
	"github.com/vipkv/vipkv/kv/node/peering"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/storage"
	"github.com/vipkv/vipkv/proto/wait"
	"github.com/vipkv/vipkv/raftstore/engine"
)

// generationEvery is the time between two increases of the data directory's generation. The generation is a counter
// kept in both the data directory and the identity directory. If the data directory is replaced by a copy that is older
// than this interval, the two counters differ, which reveals the replacement.
const generationEvery = 10 * time.Second

// Names of the store's local records that reveal an old copy of the data directory (see peering.Process).
const (
	generationRecord = "generation" // the current generation
	historyRecord    = "history"    // the processes that have run on the data directory
	reportedRecord   = "reported"   // boot id of the newest process that may have sent a heartbeat
)

// ErrOldCopy means that the data directory is an old copy: this node has already run on a newer state of the directory.
// The copy lacks log entries that the node has acknowledged since, and Raft is unsafe if a node loses acknowledged
// entries.
var ErrOldCopy = errors.New("the data directory is an old copy")

// beginGeneration adds this process to the history of the data directory and raises the generation, before the
// process contacts another node.
func (n *Node) beginGeneration() error {
	next, err := nextProcess(n.engine, n.bootID)
	if err != nil {
		return err
	}
	n.history = next.History
	if err := writeRecord(n.engine, historyRecord, []byte(next.History)); err != nil {
		return err
	}
	return n.raiseGeneration()
}

// nextProcess returns the description that other nodes would get of a process with the given boot id, if that process
// started on the store now. It writes nothing.
func nextProcess(e engine.Engine, boot [16]byte) (p peering.Process, err error) {
	history, err := e.Get(keys.Store(historyRecord))
	if err != nil && !errors.Is(err, storage.ErrNotFound) {
		return p, fmt.Errorf("read the store's history: %w", err)
	}
	reported, err := e.Get(keys.Store(reportedRecord))
	if err != nil && !errors.Is(err, storage.ErrNotFound) {
		return p, fmt.Errorf("read the store's record %q: %w", reportedRecord, err)
	}
	last, err := readNumber(e, generationRecord)
	if err != nil {
		return p, err
	}
	p.Boot, p.Generation = boot, last+1
	p.History = string(peering.AddToHistory(history, last, reported, boot, last+1))
	return p, nil
}

// beginReports records durably that this process is about to send heartbeats. Other nodes may then remember the
// process, so it must stay in the data directory's history (see peering.AddToHistory).
func (n *Node) beginReports() error {
	return writeRecord(n.engine, reportedRecord, n.bootID[:])
}

// raiseGeneration raises the generation, first in the data directory and then in the identity directory. With this
// order, even a crash cannot leave the identity directory with the higher generation. If its generation is higher, the
// data directory was replaced by an older copy, and raiseGeneration returns ErrOldCopy.
func (n *Node) raiseGeneration() error {
	inData, err := readNumber(n.engine, generationRecord)
	if err != nil {
		return err
	}
	inIdentity, err := n.identityDir.Generation()
	if err != nil {
		return err
	}
	if inData < inIdentity {
		return fmt.Errorf("%w: its generation is %d, this node has run on generation %d: use the newer "+
			"directory, or empty this one and the identity directory %s and let the node join anew",
			ErrOldCopy, inData, inIdentity, n.identityDir)
	}
	if err := writeNumber(n.engine, generationRecord, inData+1); err != nil {
		return err
	}
	n.generation.Store(inData + 1)
	return n.identityDir.SetGeneration(inData + 1)
}

// raiseGenerationLoop calls raiseGeneration periodically until ctx ends.
func (n *Node) raiseGenerationLoop(ctx context.Context) error {
	for w := (wait.Real{}); w.Sleep(ctx, generationEvery) == nil; {
		err := n.raiseGeneration()
		switch {
		case errors.Is(err, ErrOldCopy):
			return err // another process has run with this node's key
		case err != nil && ctx.Err() == nil:
			n.log.Warn("the generation of the data directory was not raised", "error", err)
		}
	}
	return nil
}

// process describes this process for other nodes.
func (n *Node) process() peering.Process {
	return peering.Process{Boot: n.bootID, Generation: n.generation.Load(), History: n.history,
		Info: n.self()}
}

func (n *Node) storeInfo() member.StoreInfo {
	m := n.id.Member
	return member.StoreInfo{BootCount: n.bootCount, Process: n.process,
		CertificateNumber: m.CertificateNumber,
		Identity:          engine.Identity{ClusterID: m.Cluster, StoreID: m.Store, NodeID: m.Node}}
}
