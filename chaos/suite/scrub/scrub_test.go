package scrub_test

import (
	"context"
	"crypto/rand"
	"flag"
	"fmt"
	mrand "math/rand/v2"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/vipkv/vipkv/chaos/measure"
	"github.com/vipkv/vipkv/chaos/proc"
	"github.com/vipkv/vipkv/chaos/proc/proctest"
	"github.com/vipkv/vipkv/kv/client"
)

var rounds = flag.Int("rounds", 0, "how often the node is restarted and measured")

// The scrub begins 5 s after a start, and reads 8 MiB a second. So with 200 MiB it runs from second 5 to about second 32.
const (
	keyCount, valueBytes = 51_200, 4 << 10
	callers              = 64
	scrubbing, scrubbed  = 8 * time.Second, 45 * time.Second // the starts of the two windows
	window               = 15 * time.Second
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func key(i int) []byte { return fmt.Appendf(nil, "%08d", i) }

func TestGetsBesideAScrub(t *testing.T) {
	if *rounds == 0 {
		t.Skip("needs -rounds: make bench CASE=scrub")
	}
	ctx := t.Context()
	c := proctest.NewCluster(t, proc.Options{Binary: proctest.Build(t), Nodes: 1})
	acme, err := c.Tenant(ctx, "acme")
	must(t, err)
	var fill errgroup.Group
	fill.SetLimit(callers)
	for i := range keyCount {
		fill.Go(func() error {
			value := make([]byte, valueBytes)
			_, _ = rand.Read(value) // never fails
			_, err := acme.Put(ctx, key(i), value, client.PutOptions{})
			return err
		})
	}
	must(t, fill.Wait())
	time.Sleep(30 * time.Second) // for the compactions

	rateUntil := func(end time.Time) float64 {
		gets := measure.Load{Callers: callers}.Run(ctx, time.Until(end), func(ctx context.Context, _ measure.Call) error {
			_, err := acme.Get(ctx, key(mrand.IntN(keyCount)))
			return err
		})
		must(t, gets.Err)
		return gets.Rate()
	}
	var beside, alone float64
	for range *rounds {
		must(t, c.Stop(1))
		must(t, c.Start(1))
		started := time.Now()
		rateUntil(started.Add(scrubbing))
		during := rateUntil(started.Add(scrubbing + window))
		rateUntil(started.Add(scrubbed))
		after := rateUntil(started.Add(scrubbed + window))
		t.Logf("%.0f gets a second beside the scrub, %.0f after it", during, after)
		beside, alone = beside+during, alone+after
	}
	t.Logf("beside a scrub, gets keep %.2f of their rate", beside/alone)
}
