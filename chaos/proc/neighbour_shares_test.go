package proc_test

import (
	"context"
	"fmt"
	mrand "math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/vipkv/vipkv/chaos/measure"
	"github.com/vipkv/vipkv/chaos/observe"
	"github.com/vipkv/vipkv/kv/client"
)

// This file has the rows of TestNeighbour that compare rates.

// newTenant returns the client of a further tenant.
func (h neighbourhood) newTenant(t *testing.T, name string) *attacker {
	cl, err := h.NewTenantClient(t.Context(), name)
	must(t, err)
	return &attacker{cl: cl, large: h.greedy.large}
}

// steady measures a window of a load, after it has settled.
func (n neighbour) steady(t *testing.T, a *attacker) measure.Tally {
	return n.during(t, a, *neighbourPause, oneWindow)
}

// together measures the small puts of the greedy tenant and of another at the same time.
func (h neighbourhood) together(t *testing.T, callers int, other *attacker, otherCallers int) (first, second measure.Tally) {
	var running sync.WaitGroup
	running.Go(func() { second = smallPuts(otherCallers).steady(t, other) })
	first = smallPuts(callers).steady(t, h.greedy)
	running.Wait()
	return first, second
}

// compareRates returns the trial whose rounds each measure a load and its baseline.
func compareRates(baselineName string, round func() (load, baseline measure.Tally)) trial {
	var load, baseline measure.Tally
	return trial{[]func(){func() {
		a, b := round()
		load.Add(a)
		baseline.Add(b)
	}}, func() []string {
		return []string{fmt.Sprintf("%.0f | %s | %.0f | %.2f", load.Rate(), baselineName, baseline.Rate(), load.Rate()/baseline.Rate())}
	}}
}

func (h neighbourhood) unequalCallers(t *testing.T) trial {
	other := h.newTenant(t, "second")
	return compareRates("one with 128", func() (two, one measure.Tally) {
		one = smallPuts(128).steady(t, h.greedy)
		two, second := h.together(t, 112, other, 16)
		two.Completed += second.Completed
		return two, one
	})
}

func (h neighbourhood) weights(t *testing.T) trial {
	other := h.newTenant(t, "second")
	h.setQuota(t, client.QuotaChange{Weight: new(uint32(4))})
	return compareRates("one beside it with weight 1", func() (_, _ measure.Tally) { return h.together(t, 256, other, 256) })
}

// againstNoScheduler alternates windows of a load with admission control off and on, beside a probe.
func (h neighbourhood) againstNoScheduler(t *testing.T, n neighbour, p probe) trial {
	admin, err := h.Admin(t.Context())
	must(t, err)
	with := func(value string) measure.Tally {
		if !observe.Poll(t.Context(), time.Minute, func() bool {
			settings, err := admin.ChangeSettings(t.Context(), map[string]string{"admission-control": value})
			must(t, err)
			return len(settings.Behind) == 0
		}) {
			t.Fatal("the setting has not reached all nodes")
		}
		return n.steady(t, h.greedy)
	}
	return compareRates("`admission-control off`", func() (on, off measure.Tally) {
		h.quiet.next(p)
		defer h.quiet.next(probe{})
		off = with("off")
		return with("on"), off
	})
}

// third measures a tenant that asks for a third of what it can get alone, beside the probe.
func (p probe) third(h neighbourhood, t *testing.T) trial {
	n := smallPuts(512)
	n.perSecond = n.steady(t, h.greedy).Rate() / 3
	return h.againstNoScheduler(t, n, p)
}

// crowd measures 256 callers that choose a tenant for each put, the nth of 100 with a weight of 1/n.
func (h neighbourhood) crowd(t *testing.T) trial {
	var choices []*attacker
	for rank := 1; rank <= 100; rank++ {
		a := h.newTenant(t, fmt.Sprint("crowd", rank))
		must(t, a.put(t.Context(), 1, 1))
		for range 1000 / rank {
			choices = append(choices, a)
		}
	}
	return h.againstNoScheduler(t, neighbour{callers: 256,
		attack: func(ctx context.Context, _ *attacker) error {
			return choices[mrand.IntN(len(choices))].put(ctx, 100_000, 256)
		}}, probe{})
}
