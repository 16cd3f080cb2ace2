package stalls

import (
	"context"
	"errors"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/vipkv/vipkv/chaos/bubble"
	"github.com/vipkv/vipkv/chaos/seedtest"
	"github.com/vipkv/vipkv/kv/node"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// victim is the node on which things get stuck.
const victim = 1

// valve lets callers pass, unless it is shut. The zero value is open.
type valve struct {
	shut atomic.Pointer[shutting]
}

type shutting struct {
	delay  time.Duration // 0: callers wait until the valve opens
	opened chan struct{}
	met    atomic.Bool
}

func (v *valve) pass() { _ = v.passUnless(context.Background()) } // this context never ends

// passUnless returns the context's error if that ends first.
func (v *valve) passUnless(ctx context.Context) error {
	s := v.shut.Load()
	if s == nil {
		return nil
	}
	s.met.Store(true)
	var delayed <-chan time.Time
	if s.delay > 0 {
		delayed = time.After(s.delay)
	}
	select {
	case <-s.opened:
	case <-delayed:
	case <-ctx.Done():
		return ctx.Err()
	}
	return nil
}

// close makes callers wait for delay, or until the valve opens if that is 0.
func (v *valve) close(delay time.Duration) {
	v.shut.Store(&shutting{delay: delay, opened: make(chan struct{})})
}

// requireMet fails unless a caller has met the valve, which must be shut.
func (v *valve) requireMet() error {
	if !v.shut.Load().met.Load() {
		return errors.New("void: nobody has met the shut valve")
	}
	return nil
}

// open reports whether a caller has met the shut valve.
func (v *valve) open() (met bool) {
	s := v.shut.Swap(nil)
	if s != nil {
		close(s.opened)
	}
	return s != nil && s.met.Load()
}

// world is a cluster of real nodes on a network in memory, with traffic.
type world struct {
	*traffic
	cluster *bubble.Cluster
	ended   error // why the victim has ended by itself, if it has
	probed  string

	mu     sync.Mutex
	points map[string]*valve // the victim's fault points that were reached
}

// newWorld starts a cluster. If amend is not nil, it changes each node's configuration.
func newWorld(t *testing.T, nodes int, prompt time.Duration, amend func(n int, cfg *node.Config)) *world {
	w := &world{points: map[string]*valve{}}
	o := bubble.Options{Dir: t.TempDir(), Seed: seedtest.For(t.Name()), Workers: 1, Amend: func(n int, cfg *node.Config) {
		if n == victim {
			cfg.FaultPoint = func(name string) { w.point(name).pass() }
		}
		if amend != nil {
			amend(n, cfg)
		}
	}}
	if os.Getenv("VIPKV_BUBBLE_LOG") != "" {
		o.Log = os.Stdout
	}
	w.cluster = sure(bubble.New(t.Context(), nodes, o))(t)
	closeAtEnd(t, w.cluster, prompt)
	t.Cleanup(func() {
		for _, name := range w.pointNames() {
			w.point(name).open()
		}
	})
	w.traffic = newTraffic(t, w.cluster.View, w.cluster, prompt)
	return w
}

func closeAtEnd(t *testing.T, c *bubble.Cluster, prompt time.Duration) {
	t.Cleanup(func() {
		must(t, c.Close())
		if prompt == promptVirtual {
			time.Sleep(time.Minute) // as in bubbletest.Run
		}
	})
}

func (w *world) point(name string) *valve {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.points[name] == nil {
		w.points[name] = &valve{}
	}
	return w.points[name]
}

func (w *world) pointNames() []string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Sorted(maps.Keys(w.points))
}

func isLock(point string) bool { return strings.HasPrefix(point, "the lock of ") }

// supervise notes if the victim has ended, and the last reason with which it has failed /healthz. It starts nothing.
func (w *world) supervise() {
	if err := w.cluster.Reap(victim); err != nil {
		w.ended = err
	}
	if w.cluster.Running(victim) {
		if reason, err := w.cluster.NotAliveReason(w.t.Context(), victim); err == nil && reason != "" {
			w.probed = reason
		}
	}
}

// wait lets time pass without traffic.
func (w *world) wait(d time.Duration) {
	for end := time.Now().Add(d); time.Now().Before(end); w.supervise() {
		time.Sleep(250 * time.Millisecond)
	}
}

// unaffected requires that calls keep their latency, and that no node notices a stall.
func (w *world) unaffected(outage string, length time.Duration) {
	w.t.Helper()
	w.expect(outage, 0, length, w.supervise)
	w.expectNoStall(outage)
}

// unaffectedBy is unaffected in real time; see expectOf.
func (w *world) unaffectedBy(outage string, length time.Duration, begin func() (end func())) {
	w.t.Helper()
	w.expectOf(outage, 0, length, w.supervise, begin)
	w.expectNoStall(outage)
}

func (w *world) expectNoStall(outage string) {
	w.t.Helper()
	if events := w.stalls(); w.ended != nil || w.probed != "" || events != "" {
		w.t.Errorf("%s: the node has ended with %v, /healthz has said %q, and the events are %q", outage, w.ended, w.probed, events)
	}
}

// stalls returns the texts of the events about stalls.
func (f *traffic) stalls() (texts string) {
	f.t.Helper()
	f.persist(func() error {
		events, _, err := f.admin.LatestEvents(f.t.Context(), &vipkvpb.ListEventsRequest{Kinds: []string{"node"}}, 0)
		if err != nil {
			return err
		}
		for _, e := range events {
			if strings.HasPrefix(e.Text, "stalled: ") {
				texts += e.Text + "\n"
			}
		}
		return nil
	})
	return texts
}
