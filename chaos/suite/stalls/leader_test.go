package stalls

import (
	"bytes"
	"strings"
	"testing"
	"time"

	"github.com/vipkv/vipkv/chaos/bubble/bubbletest"
	"github.com/vipkv/vipkv/kv/node"
	"github.com/vipkv/vipkv/placement"
	"github.com/vipkv/vipkv/proto/storage"
	"github.com/vipkv/vipkv/raftstore/engine"
)

const oracleLoop = "tso.Oracle.Run"

// valvedEngine has a valve before the syncs of Raft's log, and one before the batches that apply the oracle's saves.
type valvedEngine struct {
	engine.Engine
	log, apply *valve
}

func (e valvedEngine) Commit(b *storage.Batch, sync bool) error {
	if sync {
		e.log.pass()
	} else if bytes.Contains(b.Bytes(), []byte(placement.OracleKey)) {
		e.apply.pass()
	}
	return e.Engine.Commit(b, sync)
}

func withValves(cfg *node.Config, log, apply *valve) {
	cfg.WrapEngine = func(e engine.Engine) engine.Engine { return valvedEngine{e, log, apply} }
}

// Raft commits, and no lock or loop of the oracle is stuck. But its saves are applied after their timeout, or never.
func TestLeaderWhoseOracleIsLateIsReplaced(t *testing.T) {
	for mode, delay := range delays() {
		t.Run(mode, func(t *testing.T) {
			bubbletest.Run(t, func(t *testing.T) {
				var apply valve
				defer apply.open()
				w := newWorld(t, 3, promptVirtual, func(n int, cfg *node.Config) {
					if n == victim {
						withValves(cfg, &valve{}, &apply)
					}
				})
				w.lead(victim, victim)
				apply.close(delay)
				w.expect("the applier "+mode, recovery, 10*time.Second, w.supervise)
				want := map[bool]string{true: "the applier of worker 0 has stood still", false: "the timestamp oracle has stood still"}[delay == 0]
				if leader := w.systemRange().LeaderStore; leader == victim || !strings.Contains(w.stalls(), want) || w.probed == "" {
					t.Errorf("node %d leads, /healthz has said %q, and the events are %q", leader, w.probed, w.stalls())
				}
			})
		})
	}
}

func TestLeaderWhoseLogWriterHangsIsReplaced(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		var log valve
		defer log.open()
		w := newWorld(t, 3, promptVirtual, func(n int, cfg *node.Config) {
			if n == victim {
				withValves(cfg, &log, &valve{})
			}
		})
		w.lead(victim, victim)
		log.close(0)
		w.expect("the log writer hangs", recovery, 20*time.Second, w.supervise)
		w.expectNoStall("the log writer hangs")
	})
}

func TestSlowDisksOnAllNodesAreNoStall(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		var log valve
		w := newWorld(t, 3, promptVirtual, func(_ int, cfg *node.Config) { withValves(cfg, &log, &valve{}) })
		for _, delay := range []time.Duration{3 * time.Second, 0} {
			w.lead(victim, victim)
			log.close(delay)
			w.expect("slow disks", 30*time.Second, 0, w.supervise)
			log.open()
			w.expect("the disks are fast again", recovery, 5*time.Second, w.supervise)
			w.expectNoStall("syncs take " + delay.String())
		}
	})
}

func TestLostQuorumIsNoStall(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		w := newWorld(t, 3, promptVirtual, nil)
		w.lead(victim, victim)
		w.cluster.PowerLoss(2, 3)
		w.expect("no quorum", time.Minute, 0, w.supervise)
		must(t, w.cluster.Start(2))
		w.expect("the quorum is back", recovery, 5*time.Second, w.supervise)
		w.expectNoStall("no quorum")
	})
}

// Without the stalled node, the cluster would have no quorum.
func TestStalledNodeStaysIfItIsNeeded(t *testing.T) {
	for name, nodes := range map[string]int{"single": 1, "last-but-one": 3} {
		t.Run(name, func(t *testing.T) {
			bubbletest.Run(t, func(t *testing.T) {
				w := newWorld(t, nodes, promptVirtual, nil)
				w.unaffected("nothing is stuck", 10*time.Second)
				w.lead(victim, victim)
				if nodes == 3 {
					w.cluster.PowerLoss(3)
				}
				w.point(oracleLoop).close(0)
				w.wait(30 * time.Second)
				if leader := w.systemRange().LeaderStore; (leader == victim) != (nodes == 1) {
					t.Errorf("node %d leads the system range", leader)
				}
				if nodes > 1 {
					w.expect("the stalled node only votes", recovery, 15*time.Second, w.supervise)
				}
				if w.ended != nil || !strings.Contains(w.probed, "the loop of the timestamp oracle has stood still") {
					t.Fatalf("the node has ended with %v, and /healthz has said %q", w.ended, w.probed)
				}
				w.point(oracleLoop).open()
				w.wait(2 * time.Second)
				w.probed = ""
				if w.expect("the loop runs again", recovery, 5*time.Second, w.supervise); w.probed != "" {
					t.Errorf("/healthz says %q", w.probed)
				}
			})
		})
	}
}
