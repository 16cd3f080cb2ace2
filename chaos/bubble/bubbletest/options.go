package bubbletest

import (
	"os"
	"strconv"
	"testing"

	"github.com/vipkv/vipkv/chaos/bubble"
	"github.com/vipkv/vipkv/chaos/seedtest"
)

// Options returns the options of a test cluster. Set VIPKV_BUBBLE_LOG to print the nodes' logs. The seed gives the stores
// one worker or eight, unless VIPKV_BUBBLE_WORKERS has a number. A test that counts costs must set Workers itself.
func Options(t *testing.T) bubble.Options {
	t.Helper()
	o := bubble.Options{Dir: t.TempDir(), Seed: seedtest.For(t.Name())}
	if t.Name() == "TestPairSwitchOutwaitsASilentNode" {
		o.Seed = 28561 // it once found a fault
	}
	if os.Getenv("VIPKV_BUBBLE_LOG") != "" {
		o.Log = os.Stdout
	}
	o.Workers = []int{1, 8}[o.Seed%2]
	if text := os.Getenv("VIPKV_BUBBLE_WORKERS"); text != "" {
		var err error
		o.Workers, err = strconv.Atoi(text)
		must(t, err)
	}
	t.Logf("seed of the network %d, %d workers", o.Seed, o.Workers)
	return o
}

// must ends the test on an error.
func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
