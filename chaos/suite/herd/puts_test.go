//go:build linux

package herd_test

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/vipkv/vipkv/chaos/measure"
	"github.com/vipkv/vipkv/kv/client"
)

// A putter overwrites keyCount keys. The first idBytes of a value identify its put.
const keyCount, idBytes = 100, 16

// putter is one client that puts random values, and remembers what it was told.
type putter struct {
	client *client.Client
	size   int

	mu       sync.Mutex
	versions map[string]uint64 // by id, of the puts that may have taken effect; 0: the outcome is unknown
	newest   [keyCount]uint64  // acknowledged
}

func (w *world) newPutter(size int) *putter {
	c, err := client.Open(w.t.Context(), client.Options{Endpoints: w.endpoints, Credential: w.credential})
	must(w.t, err)
	w.t.Cleanup(func() { c.Close() })
	return &putter{client: c, size: size, versions: map[string]uint64{}}
}

func (p *putter) put(ctx context.Context, call measure.Call) error {
	key, value := call.N%keyCount, make([]byte, p.size)
	rand.Read(value)
	written, err := p.client.Put(ctx, fmt.Append(nil, key), value, client.PutOptions{})
	if err == nil || measure.OutcomeOf(err) == measure.Unknown {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.versions[string(value[:idBytes])], p.newest[key] = written.Version, max(p.newest[key], written.Version)
	}
	return err
}

// check requires that each key has its newest acknowledged put at the acknowledged version, or a later put with an unknown outcome.
func (p *putter) check(w *world) {
	w.limitCPU(0)
	patient, err := w.Open(w.credential)
	must(w.t, err)
	for key, newest := range p.newest {
		item, err := patient.Get(w.t.Context(), fmt.Append(nil, key))
		if errors.Is(err, client.ErrNotFound) && newest == 0 {
			continue
		}
		must(w.t, err)
		if told, possible := p.versions[string(item.Value[:idBytes])]; !possible || item.Version < newest || told != 0 && told != item.Version {
			w.t.Errorf("key %d has version %d, and %d was acknowledged; the put of its value got %d (refused: %v)", key, item.Version, newest, told, !possible)
		}
	}
}

// largeValues is a row in which one client offers twice its capacity in values of this size.
type largeValues int

func (size largeValues) run(w *world) (result, details string) {
	p := w.newPutter(int(size))
	w.limitCPU(*cpu)
	capacity := measure.Load{Callers: 16, WarmUp: *period}.Run(w.t.Context(), 3**period, p.put)
	if capacity.Completed == 0 {
		w.t.Fatalf("nothing is served: %v", capacity.Err)
	}
	got := measure.Load{Rate: 2 * capacity.Rate(), Random: true}.Run(w.t.Context(), 3**period, p.put)
	p.check(w)
	return fmt.Sprintf("%.2f; %.1f %%", got.Rate()/capacity.Rate(), 100*float64(got.Unknown)/float64(got.Calls)),
		fmt.Sprintf("share of %.1f/s that is served, and unknown outcomes; of %d puts, %d were shed and %d failed", capacity.Rate(), got.Calls, got.Shed, got.Failed)
}

// starvedNode lets the leader of the system range run for 20 ms of each 200, and then kills it. One caller puts meanwhile.
func starvedNode(w *world) (result, details string) {
	ctx, p := w.t.Context(), w.newPutter(100)
	status, err := w.Status(ctx)
	must(w.t, err)
	node := int(status.PlacementLeaderNode)
	if node == 0 {
		w.t.Fatal("the placement driver does not answer")
	}
	w.limitCPU(*cpu)
	starve := func() {
		for end := time.Now().Add(3 * *period); time.Now().Before(end); time.Sleep(20 * time.Millisecond) {
			must(w.t, w.Pause(node))
			time.Sleep(180 * time.Millisecond)
			must(w.t, w.Resume(node))
		}
	}
	load := measure.Load{Callers: 1, Pause: 50 * time.Millisecond}
	load.During(ctx, p.put, starve)
	starved := load.During(ctx, p.put, starve)
	must(w.t, w.Kill(node))
	load.WarmUp = *period
	stopped := load.Run(ctx, 3**period, p.put)
	if p.check(w); min(starved.Served, stopped.Served) == 0 {
		w.t.Fatalf("nothing is served: %v", errors.Join(starved.Err, stopped.Err))
	}
	return fmt.Sprintf("%.1fx", starved.Millis(0.5)/stopped.Millis(0.5)),
		fmt.Sprintf("median put %.1f ms, and %.1f ms with the node stopped", starved.Millis(0.5), stopped.Millis(0.5))
}
