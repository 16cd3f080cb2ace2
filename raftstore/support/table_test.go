package support

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

const ms = 1_000_000

// process is a Table with its own clock.
type process struct {
	*Table
	clock   int64
	percent int64 // the rate of clock
}

// pair is store 1, which asks for support, and store 2, which gives it.
type pair struct {
	asker, giver process
	wire         []*internalpb.RaftMessage
	boots        uint64
}

func newPair() *pair {
	p := &pair{}
	p.giver = p.boot(2, 800*ms, 100)
	p.asker = p.boot(1, 800*ms, 100)
	return p
}

func (p *pair) boot(store proto.StoreID, promise, percent int64) process {
	p.boots++
	t := New(Config{Store: store, Boot: p.boots << 32, Promise: promise}, 0)
	if store == 1 {
		p.wire = append(p.wire, t.Request(0, 2)...)
	}
	return process{Table: t, percent: percent}
}

func (p *pair) deliver(m *internalpb.RaftMessage) {
	to := &p.asker
	if m.ToStore == 2 {
		to = &p.giver
	}
	p.wire = append(p.wire, to.Receive(to.clock, m)...)
}

// step lets 25 ms pass.
func (p *pair) step() {
	for _, x := range []*process{&p.asker, &p.giver} {
		x.clock += 25 * ms * x.percent / 100
		p.wire = append(p.wire, x.Advance(x.clock)...)
	}
}

// run lets time pass, during which only the given stores receive messages.
func (p *pair) run(d int64, reached ...uint64) {
	for range d / (25 * ms) {
		p.step()
		for len(p.wire) > 0 {
			m := p.wire[0]
			if p.wire = p.wire[1:]; slices.Contains(reached, m.ToStore) {
				p.deliver(m)
			}
		}
	}
}

func (p *pair) given() Epoch { return p.giver.View().Pairs[1].Given }

func TestSupportLastsWithoutFaults(t *testing.T) {
	p := newPair()
	p.run(25*ms, 1, 2)
	first := p.given()
	for range 400 {
		if p.run(25*ms, 1, 2); !p.asker.View().Holds(2, first, p.asker.clock) {
			t.Fatalf("the first epoch does not hold after %d ms", p.asker.clock/ms)
		}
	}
}

func TestCutInEitherDirectionEndsSupportWithinAPromise(t *testing.T) {
	for _, reached := range [][]uint64{{}, {1}, {2}} {
		p := newPair()
		p.run(1000*ms, 1, 2)
		first := p.given()
		for range 3 {
			if p.run(800*ms, reached...); p.given() != 0 || !p.asker.View().Pairs[2].Silent {
				t.Errorf("only %v are reached, and the support goes on", reached)
			}
		}
		if p.run(200*ms, 1, 2); p.given() == 0 || p.given() == first {
			t.Errorf("after the cut the epoch is %d, and it was %d", p.given(), first)
		}
	}
}

// A pause of the whole machine ends leases, but causes no elections.
func TestPauseEndsNoSupport(t *testing.T) {
	p := newPair()
	p.run(1000*ms, 1, 2)
	first := p.given()
	p.asker.clock += 5000 * ms
	p.giver.clock += 5000 * ms
	if p.asker.View().Holds(2, first, p.asker.clock) {
		t.Error("the lease has survived the pause")
	}
	if p.run(25*ms, 1, 2); !p.asker.View().Holds(2, first, p.asker.clock) {
		t.Error("the epoch has not survived the pause")
	}
}

// seedsPerCampaign is the number of runs of simulate within which a mutant must be found.
const seedsPerCampaign = 100

func TestNoLeaseOutlivesItsEpoch(t *testing.T) {
	for seed := range uint64(seedsPerCampaign) {
		if err := simulate(seed); err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
	}
}

// simulate checks I1, I2 and I5 for a minute. Messages are delayed, reordered, lost and repeated, and the stores restart
// with other clocks and other lengths of promises.
func simulate(seed uint64) error {
	r, p := rand.New(rand.NewPCG(seed, 0)), newPair()
	var old []*internalpb.RaftMessage
	var blocked [3]bool
	var last Epoch
	ended, forgotten := map[Epoch]bool{}, map[Epoch]bool{}
	for range 12_000 {
		promise, percent := []int64{200, 800, 800, 3000}[r.IntN(4)]*ms, []int64{90, 110}[r.IntN(2)]
		switch n := r.IntN(2000); {
		case n < 1:
			p.asker = p.boot(1, promise, percent)
		case n < 2:
			forgotten[p.given()] = true
			p.giver = p.boot(2, promise, percent)
		case n < 22:
			blocked[1+n%2] = !blocked[1+n%2]
		case n < 24:
			p.wire = nil
		case n < 34 && len(old) > 0:
			p.deliver(old[r.IntN(len(old))])
		case n < 434:
			p.step()
		case len(p.wire) > 0:
			if i := r.IntN(len(p.wire)); !blocked[p.wire[i].ToStore] {
				old = append(old, p.wire[i])
				p.wire = slices.Delete(p.wire, i, i+1)
				p.deliver(old[len(old)-1])
			}
		default:
			continue
		}
		asker, giver := p.asker.View(), p.giver.View()
		given, received := giver.Pairs[1].Given, asker.Pairs[2].Received
		if given != last {
			ended[last], last = true, given
		}
		if given != 0 && ended[given] {
			return fmt.Errorf("epoch %d has begun again", given)
		}
		kept := received == given || forgotten[received] && giver.Starting
		if asker.Holds(2, received, p.asker.clock) && !kept {
			return fmt.Errorf("store 1 relies on epoch %d, which has ended", received)
		}
	}
	return nil
}
