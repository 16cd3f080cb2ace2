package admission

import (
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/vipkv/vipkv/proto"
)

func newStripedPool(total amounts) *pool {
	p := newPool(total)
	p.stripes.All = make([]stripe, 8)
	for i := range p.stripes.All {
		p.stripes.All[i].held = map[party][stripedCount]int64{}
	}
	return p
}

// The load rises beyond the limits and falls to nothing, several times.
func TestStripesChangeNoDecision(t *testing.T) {
	type charge struct {
		in *stripe
		by party
		n  int64
	}
	random, total := rand.New(rand.NewPCG(1, 2)), amounts{unsent: 20_000}
	striped, plain := newStripedPool(total), newPool(total)
	var held []charge
	var refused, inStripes int
	for step := range 100_000 {
		if rising := step/5000%2 == 0; len(held) > 0 && (random.IntN(4) == 0) == rising {
			i := random.IntN(len(held))
			c := held[i]
			held[i], held = held[len(held)-1], held[:len(held)-1]
			striped.addIn(c.in, c.by, unsent, -c.n)
			plain.add(c.by, unsent, -c.n)
			continue
		}
		c := charge{&striped.stripes.All[random.IntN(8)], party{tenant: proto.TenantID(random.IntN(3) / 2), user: []string{"", "ada", "bob"}[random.IntN(3)]},
			random.Int64N(1 << random.IntN(9))}
		if random.IntN(20) == 0 { // the answer to a write
			striped.addIn(c.in, c.by, unsent, c.n)
			plain.add(c.by, unsent, c.n)
		} else if got, want := striped.takeIn(c.in, c.by, unsent, c.n), plain.take(c.by, unsent, c.n); got != want {
			t.Fatalf("step %d: %+v is granted: %v", step, c, got)
		} else if !got {
			refused++
			continue
		}
		if held = append(held, c); striped.stripes.used(unsent) > 0 {
			inStripes++
		}
		asksRoom := step >= 50_000 // that recalls loans, so the stripes fill up only before
		if got, want := striped.totalHeld(unsent), plain.totalHeld(unsent); got != want ||
			asksRoom && striped.room(c.by, unsent) > plain.room(c.by, unsent) {
			t.Fatalf("step %d: %d are held instead of %d, or there is too much room", step, got, want)
		}
	}
	for _, c := range held {
		striped.addIn(c.in, c.by, unsent, -c.n)
	}
	if refused < 1000 || inStripes < 1000 || len(striped.held) > 0 || striped.totalHeld(unsent) != 0 {
		t.Errorf("%d refusals, %d steps with charges in stripes, %d parties are left", refused, inStripes, len(striped.held))
	}
}

func TestConcurrentStripesKeepTheQuota(t *testing.T) {
	p, by := newStripedPool(amounts{slots: 1024}), party{tenant: 1}
	for range 50 {
		var wg sync.WaitGroup
		var sum atomic.Int64
		var taken [8]int64
		for i := range taken {
			wg.Go(func() {
				for p.takeIn(&p.stripes.All[i], by, slots, 1) {
					taken[i]++
				}
				sum.Add(taken[i])
			})
		}
		if wg.Wait(); sum.Load() != 512 {
			t.Fatalf("one tenant has got %d of 1024 slots", sum.Load())
		}
		for i, n := range taken {
			wg.Go(func() { p.addIn(&p.stripes.All[i], by, slots, -n) })
		}
		wg.Wait()
	}
}

// chargeGet makes the charges of a get.
func chargeGet(p *pool, in *stripe, by party) bool {
	ok := p.takeIn(in, by, slots, 1) && p.takeIn(in, by, unsent, 0) && p.takeIn(in, by, received, 40) && p.takeIn(in, by, received, 0)
	expected := int64(p.predictedBytes(by))
	ok = ok && p.takeIn(in, by, unsent, expected)
	p.observeAnswer(by, 300)
	ok = ok && p.takeIn(in, by, unsent, 1324-expected)
	p.addIn(in, by, received, -40)
	p.addIn(in, by, slots, -1)
	p.addIn(in, by, unsent, -1324)
	return ok
}

func TestGetDoesNotTakeThePoolsMutex(t *testing.T) {
	p := newPool(amounts{slots: 4096, received: 64 << 20, unsent: 64 << 20})
	in := p.stripes.Nearby()
	p.observeAnswer(party{tenant: 2}, 1<<20)
	chargeGet(p, in, party{tenant: 1}) // borrows
	p.mu.Lock()
	defer p.mu.Unlock()
	if !chargeGet(p, in, party{tenant: 1}) || !chargeGet(p, in, party{tenant: 3, user: "ada"}) {
		t.Error("a get was refused")
	}
}

func BenchmarkChargesOfAGet(b *testing.B) {
	p := newPool(amounts{slots: 4096, received: 64 << 20, unsent: 64 << 20})
	b.RunParallel(func(pb *testing.PB) {
		for pb.Next() {
			chargeGet(p, p.stripes.Nearby(), party{tenant: 1})
		}
	})
}

// A tenant with 640 gets in progress holds less than a third of the memory for answers.
func TestStripesOfOneTenantLeaveAnotherItsRoom(t *testing.T) {
	cfg := DefaultConfig()
	p := newStripedPool(amounts{unsent: cfg.UnsentBytesMax})
	for i := range 640 {
		if !p.takeIn(&p.stripes.All[i%8], party{tenant: 2}, unsent, predictionBytesMin) {
			t.Fatal("a get was refused")
		}
	}
	s := Share{control: &Control{cfg: cfg}, owner: owner{p, party{tenant: 1}}, answerCharge: predictionBytesMin}
	if !s.leavesRoom() {
		t.Error("a call of the other tenant may not wait for a lock")
	}
	if got, want := p.room(s.party, unsent), (cfg.UnsentBytesMax-640*predictionBytesMin)/2; got != want {
		t.Errorf("the other tenant has room for %d bytes instead of %d", got, want)
	}
}
