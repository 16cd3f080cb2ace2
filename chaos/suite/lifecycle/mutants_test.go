//go:build chaos

package lifecycle

import (
	"flag"
	"fmt"
	"os"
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

// TestMutants plays ordinary sequences with each mutant until one fails. The same seed must pass without the mutant.
func TestMutants(t *testing.T) {
	for _, m := range mutants.Lifecycle() {
		t.Run(m.Name, func(t *testing.T) {
			t.Parallel()
			for seed, tried, steps := uint64(1), 0, 0; tried < huntMax; seed++ {
				if shape := shapeOf(seed); (shape.nodes > 1) != m.ThreeNodes || shape.sweeps {
					continue // those cost more, or cannot find it
				}
				p := play(t, seed, "-mutant="+m.Name)
				if tried, steps = tried+1, steps+p.Steps; p.Failure != "" {
					first, _, _ := strings.Cut(p.Failure, "\n")
					t.Logf("found by seed %d in step %d, after %d sequences with %d steps: %.200s", seed, p.Steps, tried, steps, first)
					play(t, seed).check(t)
					return
				}
			}
			t.Errorf("%d sequences pass although the product %s", huntMax, m.Does)
		})
	}
}
