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
