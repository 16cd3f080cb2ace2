package stalls

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/vipkv/vipkv/chaos/bubble/bubbletest"
	"github.com/vipkv/vipkv/chaos/observe"
	"github.com/vipkv/vipkv/kv/client"
)

// Each loop pauses in turn on a node that leads a tenant's range, and the system range or not. A loop that the node gets later
// joins by itself.
func TestEachLoopPauses(t *testing.T) {
	for name, system := range map[string]int{"leader": victim, "follower": victim + 1} {
		t.Run(name, func(t *testing.T) {
			bubbletest.Run(t, func(t *testing.T) {
				w := newWorld(t, 3, promptVirtual, nil)
				w.unaffected("nothing is stuck", 5*time.Second)
				needed := []string{pacerLoop, "member.placementServer.runDriver", "member.placementServer.runOracle",
					"member.reporter.run", "placement.Driver.Run", "raftstore: applier 0", oracleLoop}
				if system != victim {
					needed = append(needed, batcherLoop)
				}
				var asleep, ended []string
				loops := slices.DeleteFunc(w.pointNames(), isLock)
				for _, loop := range loops {
					w.lead(system, victim)
					w.point(loop).close(0)
					if loop == pacerLoop {
						w.connectUntilItHangs()
					}
					w.expect(loop, recovery, 4*time.Second, w.supervise)
					if !w.point(loop).open() {
						asleep = append(asleep, loop)
					}
					if w.ended != nil {
						ended = append(ended, loop)
						if cause, _, _ := strings.Cut(w.probed, " has stood"); cause == "" || !strings.Contains(w.stalls(), cause) {
							t.Errorf("%s: /healthz has said %q, and the events are %q", loop, w.probed, w.stalls())
						}
						w.ended, w.probed = nil, ""
						must(t, w.cluster.Start(victim))
					}
					must(t, w.cluster.WaitHealthy(t.Context(), 3))
				}
				t.Logf("%d of %d loops had no round to make: %v", len(asleep), len(loops), asleep)
				w.pauseFromTheStart(system, asleep)
				if slices.Sort(needed); !slices.Equal(ended, needed) {
					t.Errorf("the node has ended for %v, want %v", ended, needed)
				}
			})
		})
	}
}

// pauseFromTheStart restarts the victim with loops that seldom make a round, and so reaches them all. Those of Raft pause alone,
// because the victim cannot lead without them. All others pause together.
func (w *world) pauseFromTheStart(system int, loops []string) {
	restartWith := func(loops []string, then func()) {
		must(w.t, w.cluster.Stop(victim))
		for _, loop := range loops {
			w.point(loop).close(0)
		}
		must(w.t, w.cluster.Start(victim))
		then()
		w.expect(fmt.Sprint(loops, " from the start"), recovery, 4*time.Second, w.supervise)
		for _, loop := range loops {
			if !w.point(loop).open() {
				w.t.Errorf("void: %s was not reached", loop)
			}
		}
		if w.ended != nil {
			w.t.Fatalf("%v: the node has ended: %v", loops, w.ended)
		}
		must(w.t, w.cluster.WaitHealthy(w.t.Context(), 3))
	}
	var others []string
	for _, loop := range loops {
		switch loop {
		case "raftstore.Store.Run", "transport.Transport.Run":
			restartWith([]string{loop}, func() {})
		case batcherLoop: // only a follower of the system range uses it, and there it is reached
		case "node.Node.writeAdminCredential": // it ends in the cluster's first seconds
		default:
			others = append(others, loop)
		}
	}
	restartWith(others, func() { w.lead(system, victim) })
}

const batcherLoop = "member.Member.runBatcher"

const pacerLoop = "handshake.Pacer.Run"

// connectUntilItHangs lets the outage of the pacer begin. That has a goroutine for each CPU, and each serves once more before it pauses.
func (w *world) connectUntilItHangs() {
	o := w.options
	o.Endpoints = o.Endpoints[victim-1 : victim]
	for range 1000 {
		ctx, cancel := context.WithTimeout(w.t.Context(), promptVirtual)
		c, err := client.Open(ctx, o)
		if err == nil {
			err = errors.Join(putAndGet(ctx, c, []byte("a")), c.Close())
		}
		if cancel(); err != nil {
			return
		}
	}
	w.t.Fatal("void: clients still connect")
}

// Each lock stays held on the node that leads the system range and a tenant's range.
func TestEachLockStaysHeld(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1, promptReal, nil)
	var locks []string
	if !observe.Poll(t.Context(), time.Minute, func() bool { // until a round adds no name
		before := len(locks)
		time.Sleep(time.Second)
		locks = slices.DeleteFunc(w.pointNames(), func(name string) bool { return !isLock(name) })
		return before > 0 && len(locks) == before
	}) {
		t.Fatal("the watchdog checks no lock")
	}
	for _, lock := range locks {
		t.Run(strings.TrimPrefix(lock, "the lock of "), func(t *testing.T) {
			t.Parallel()
			w := newWorld(t, 3, promptReal, nil)
			w.persist(func() error { return w.holdUntilExit(lock) })
		})
	}
}

// holdUntilExit requires that the victim ends because of the lock. A busy machine slows the watchdog down by design, and may miss
// the two seconds in which the victim shows the cause. So it returns an error if calls are late, or the cause is not shown.
func (w *world) holdUntilExit(lock string) error {
	if !w.cluster.Running(victim) {
		must(w.t, w.cluster.Start(victim))
	}
	w.lead(victim, victim)
	w.ended, w.probed = nil, ""
	w.point(lock).close(0)
	defer w.point(lock).open()
	end := time.Now().Add(patience)
	late := w.offer(recovery, 2*time.Second, w.supervise)
	for w.ended == nil && time.Now().Before(end) {
		w.wait(stepTime)
	}
	if w.ended == nil {
		w.t.Fatalf("the node has not ended, and /healthz has said %q", w.probed)
	}
	if len(late) > 0 {
		return fmt.Errorf("calls are late: %v", late)
	}
	if !strings.Contains(w.ended.Error(), lock) || !strings.Contains(w.probed, lock) {
		return fmt.Errorf("the node has ended with %w, and /healthz has said %q", w.ended, w.probed)
	}
	// Storing an event takes most of the other locks.
	if strings.HasSuffix(lock, "placement driver") || strings.HasSuffix(lock, "timestamp oracle") {
		if events := w.stalls(); !strings.Contains(events, lock) {
			return fmt.Errorf("the events are %q", events)
		}
	}
	return nil
}
