package proc_test

import (
	"context"
	"fmt"
	mrand "math/rand/v2"
	"testing"
	"time"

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

// together returns the steady rates of loads that run at the same time, each with the attacker of the same index.
func together(t *testing.T, loads []neighbour, attackers ...*attacker) (rates []float64) {
	var running []*running
	for i, n := range loads {
		running = append(running, n.start(t, attackers[i]))
	}
	time.Sleep(*neighbourPause)
	for _, r := range running {
		r.rate()
	}
	time.Sleep(*neighbourWindow)
	for _, r := range running {
		rates = append(rates, r.rate())
	}
	for _, r := range running {
		r.stop()
	}
	return rates
}

func (h neighbourhood) unequalCallers(t *testing.T) string {
	second := h.newTenant(t, "second")
	var one, two []float64
	for range *neighbourWindows {
		one = append(one, together(t, []neighbour{smallPuts(128)}, h.greedy)[0])
		rates := together(t, []neighbour{smallPuts(112), smallPuts(16)}, h.greedy, second)
		two = append(two, rates[0]+rates[1])
	}
	return fmt.Sprintf("two tenants with 112 and 16 callers against one with 128: %.2f (%.0f/s and %.0f/s)",
		middle(two)/middle(one), middle(two), middle(one))
}

func (h neighbourhood) weights(t *testing.T) string {
	second := h.newTenant(t, "second")
	h.setQuota(t, client.QuotaChange{Weight: new(uint32(4))})
	var ratios, totals []float64
	for range *neighbourWindows {
		rates := together(t, []neighbour{smallPuts(256), smallPuts(256)}, h.greedy, second)
		ratios, totals = append(ratios, rates[0]/rates[1]), append(totals, rates[0]+rates[1])
	}
	return fmt.Sprintf("weights 4 and 1, with 256 callers each: %.2f times the rate (%.0f/s in all)", middle(ratios), middle(totals))
}

// againstNoScheduler alternates windows of a load with admission control on and off.
func (h neighbourhood) againstNoScheduler(t *testing.T, n neighbour) string {
	admin, err := h.Admin(t.Context())
	must(t, err)
	rates := map[string][]float64{}
	for range *neighbourWindows {
		for _, value := range []string{"off", "on"} {
			if !observe.Poll(t.Context(), time.Minute, func() bool {
				settings, err := admin.ChangeSettings(t.Context(), map[string]string{"admission-control": value})
				must(t, err)
				return len(settings.Behind) == 0
			}) {
				t.Fatal("the setting has not reached all nodes")
			}
			rates[value] = append(rates[value], together(t, []neighbour{n}, h.greedy)[0])
		}
	}
	on, off := middle(rates["on"]), middle(rates["off"])
	return fmt.Sprintf("%s, against no scheduler: %.2f (%.0f/s and %.0f/s)", n.name, on/off, on, off)
}

// third measures a tenant that asks for a third of what it can get alone, beside a light one.
func (h neighbourhood) third(t *testing.T, p probe) string {
	n := smallPuts(512)
	n.name, n.perSecond = "a third of the capacity beside "+p.name, together(t, []neighbour{n}, h.greedy)[0]/3
	h.quiet.next(p)
	defer h.quiet.next(probe{})
	return h.againstNoScheduler(t, n)
}

// crowd measures 256 callers that choose a tenant for each put, the nth of 100 with a weight of 1/n.
func (h neighbourhood) crowd(t *testing.T) string {
	var choices []*attacker
	for rank := 1; rank <= 100; rank++ {
		a := h.newTenant(t, fmt.Sprint("crowd", rank))
		must(t, a.put(t.Context(), 1, 1))
		for range 1000 / rank {
			choices = append(choices, a)
		}
	}
	return h.againstNoScheduler(t, neighbour{name: "100 tenants of all sizes", callers: 256,
		attack: func(ctx context.Context, _ *attacker) error {
			return choices[mrand.IntN(len(choices))].put(ctx, 100_000, 256)
		}})
}
