package stalls

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/vipkv/vipkv/chaos/bubble/bubbletest"
	"github.com/vipkv/vipkv/chaos/observe"
)

// Each loop pauses in turn on a node that leads a tenant's range, and the system range or not. A loop that the node gets later
// joins by itself.
func TestEachLoopPauses(t *testing.T) {
	for name, system := range map[string]int{"leader": victim, "follower": victim + 1} {
		t.Run(name, func(t *testing.T) {
			bubbletest.Run(t, func(t *testing.T) {
				w := newWorld(t, 3, promptVirtual, nil)
				w.unaffected("nothing is stuck", 5*time.Second)
				needed := []string{"handshake.Pacer.Run", "member.placementServer.runDriver", "member.placementServer.runOracle",
					"member.reporter.run", "placement.Driver.Run", oracleLoop}
				if system != victim {
					needed = append(needed, "member.Member.runBatcher")
				}
				var asleep, ended []string
				loops := slices.DeleteFunc(w.pointNames(), isLock)
				for _, loop := range loops {
					w.lead(system, victim)
					w.point(loop).close(0)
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
				if slices.Sort(needed); !slices.Equal(ended, needed) {
					t.Errorf("the node has ended for %v, want %v", ended, needed)
				}
			})
		})
	}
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
			w.lead(victim, victim)
			w.unaffected("nothing is stuck", time.Second)
			w.point(lock).close(0)
			w.expect(lock, recovery, 2*time.Second, w.supervise)
			if w.ended == nil || !strings.Contains(w.ended.Error(), lock) || !strings.Contains(w.probed, lock) {
				t.Errorf("the node has ended with %v, and /healthz has said %q", w.ended, w.probed)
			}
			// Storing an event takes most of the other locks.
			if strings.HasSuffix(lock, "placement driver") || strings.HasSuffix(lock, "timestamp oracle") {
				if events := w.stalls(); !strings.Contains(events, lock) {
					t.Errorf("the events are %q", events)
				}
			}
		})
	}
}
