//go:build chaos

package lifecycle

import (
	"cmp"
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/vipkv/vipkv/chaos/mutants"
	"github.com/vipkv/vipkv/proto/fault"
)

var mutantFlag = flag.String("mutant", "", "in the process of a sequence: the deliberate bug to turn on")

// huntMax is how many sequences may pass with a mutant.
const huntMax = 100

func TestMain(m *testing.M) {
	flag.Parse()
	if err := fault.Enable(*mutantFlag); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(2)
	}
	m.Run()
}

// TestMutants plays ordinary sequences with each mutant until one fails. The same steps must pass without the mutant.
func TestMutants(t *testing.T) {
	for _, m := range mutants.Lifecycle() {
		t.Run(m.Name, func(t *testing.T) {
			t.Parallel()
			checkNeeds(t, m)
			for i, seed := range seedsFor(m) {
				p := play(t, seed, "-mutant="+m.Name)
				if t.Log(p); p.Failure != "" {
					first, _, _ := strings.Cut(p.Failure, "\n")
					t.Logf("found by seed %d in step %d, after %d sequences: %.200s", seed, p.Steps, i+1, first)
					play(t, seed, fmt.Sprint("-steps=", p.Steps)).check(t)
					return
				}
			}
			t.Errorf("%d sequences pass although the product %s", huntMax, m.Does)
		})
	}
}

// checkNeeds ends the test unless the mutant names actions, and all of them exist.
func checkNeeds(t *testing.T, m mutants.Mutant) {
	if len(m.Needs) == 0 {
		t.Fatal("list the actions that expose the mutant in its field Needs")
	}
	for _, name := range slices.Concat(m.Needs, m.HiddenBy) {
		if !slices.ContainsFunc(actions(), func(a action) bool { return a.name == name }) {
			t.Fatalf("the mutant names the action %q, which actions.go does not have", name)
		}
	}
}

// seedsFor returns the first huntMax seeds of the right shape, ordered by the scores of their decks.
func seedsFor(m mutants.Mutant) (seeds []uint64) {
	scores := map[uint64]float64{}
	for seed := uint64(1); len(seeds) < huntMax; seed++ {
		// Other shapes cost more, or cannot find it.
		if shape := shapeOf(seed); (shape.nodes > 1) == m.ThreeNodes && shape.sweeps == slices.Contains(m.Needs, "sweep") {
			seeds, scores[seed] = append(seeds, seed), score(deal(randOf(seed, 0), shape.wholeDeck), m)
		}
	}
	slices.SortStableFunc(seeds, func(a, b uint64) int { return cmp.Compare(scores[b], scores[a]) })
	return seeds
}

// score counts how often a deck has the actions that a mutant needs. Each occurrence is divided by the cost of reaching it.
func score(deck []action, m mutants.Mutant) (sum float64) {
	const startCost = 50 // in steps
	met := 0
	for step, a := range deck {
		if slices.Contains(m.HiddenBy, a.name) {
			met = 0
		} else if a.name == m.Needs[met] {
			met++
		}
		if met == len(m.Needs) {
			sum, met = sum+1/float64(startCost+step), 0
		}
	}
	return sum
}
