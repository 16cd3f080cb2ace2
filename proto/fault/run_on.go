//go:build chaos

package fault

import (
	"hash/fnv"
	"math/rand/v2"
	"slices"
	"sync"
)

// activeChance is the probability that a quirk is active in a run. This value and most values of QuirkRow.Probability
// are taken from FoundationDB.
const activeChance = 0.25

// run is the state of the current run. Its maps are nil before Begin and after End.
var run struct {
	sync.Mutex
	probes map[Probe]int          // how often each probe was reached
	active map[Quirk]*activeQuirk // the quirks that may fire
	fired  map[Quirk]int          // how often each quirk has fired
}

// activeQuirk is the state of a quirk during a run. Each quirk has its own random source, so that it fires
// independently of other quirks.
type activeQuirk struct {
	random      *rand.Rand
	probability float64
}

// Draw returns the quirks that are active in the run with this seed. Each quirk is chosen with probability
// activeChance.
func Draw(seed uint64) (active []Quirk) {
	for _, row := range Quirks() {
		if source(seed, "active/"+string(row.Name)).Float64() < activeChance {
			active = append(active, row.Name)
		}
	}
	return active
}

// source returns a random source that depends only on seed and purpose.
func source(seed uint64, purpose string) *rand.Rand {
	h := fnv.New64a()
	_, _ = h.Write([]byte(purpose)) // never fails
	return rand.New(rand.NewPCG(seed, h.Sum64()))
}

// Begin starts a run with the given active quirks, and resets all counters. seed determines when the quirks fire.
func Begin(seed uint64, active []Quirk) {
	run.Lock()
	defer run.Unlock()
	run.probes, run.fired, run.active = map[Probe]int{}, map[Quirk]int{}, map[Quirk]*activeQuirk{}
	for _, row := range Quirks() {
		if slices.Contains(active, row.Name) {
			run.active[row.Name] = &activeQuirk{source(seed, "fires/"+string(row.Name)), row.Probability}
		}
	}
}

// End ends the run and deactivates all quirks. It returns how often each probe was reached and each quirk fired.
func End() (probes map[Probe]int, fired map[Quirk]int) {
	run.Lock()
	defer run.Unlock()
	probes, fired = run.probes, run.fired
	run.probes, run.fired, run.active = nil, nil, nil
	return probes, fired
}

// Reached records that the code reached a probe.
func Reached(p Probe) {
	run.Lock()
	if run.probes != nil {
		run.probes[p]++
	}
	run.Unlock()
}

// Sometimes calls Reached if condition is true.
func Sometimes(p Probe, condition bool) {
	if condition {
		Reached(p)
	}
}

// Buggify reports whether the quirk fires this time, in which case the caller takes its unusual path. The name comes
// from FoundationDB's BUGGIFY macro.
func Buggify(q Quirk) bool {
	run.Lock()
	defer run.Unlock()
	a := run.active[q]
	if a == nil || a.random.Float64() >= a.probability {
		return false
	}
	run.fired[q]++
	return true
}
