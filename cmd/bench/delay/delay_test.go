package delay

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/vipkv/vipkv/chaos/host/disk"
	"github.com/vipkv/vipkv/chaos/host/sandbox"
	"github.com/vipkv/vipkv/chaos/host/sandbox/sandboxtest"
)

func TestMain(m *testing.M) {
	if !IsChild() {
		os.Exit(sandbox.Main(m.Run))
	}
	if err := Serve(); err != nil {
		panic(err)
	}
}

func TestRoundTripsAndSyncsWait(t *testing.T) {
	sandboxtest.Need(t, "disks", disk.Probe)
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	dir, waits := t.TempDir(), Latencies{RoundTrip: 2 * time.Millisecond, Sync: 3 * time.Millisecond}
	m, err := Start(dir)
	must(err)
	defer func() { must(m.Close()) }()
	must(m.Mount(filepath.Join(dir, "slow")))
	must(routeThroughRelay())
	must(m.setWaits(waits))
	got, err := probe(filepath.Join(dir, "slow"))
	if must(err); got.RoundTrip < waits.RoundTrip || got.Sync < waits.Sync {
		t.Errorf("measured %+v with waits of %+v", got, waits)
	}
}

func TestWaitsSettleWhereTimersAreSlow(t *testing.T) {
	const want = 200 * time.Microsecond
	// A timer costs as much as the wanted delay, except in the shortest waits, for which the processor stays awake.
	added := func(wait time.Duration) time.Duration { return wait + min(want, 20*wait) }
	wait := want
	for range triesMax {
		if (added(wait) - want).Abs() <= want/20 {
			return
		}
		wait = corrected(wait, added(wait), want)
	}
	t.Errorf("the last wait of %v adds %v, want %v", wait, added(wait), want)
}
