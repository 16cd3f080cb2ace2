package position

import (
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	pb "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/proto/starts"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// site is a cluster with one copy of a tenant.
type site struct {
	now    uint64
	starts starts.List
	stored *internalpb.TenantRecord
	writes []write
}

// write has the step in which it happened, which is the true time.
type write struct {
	step int
	ts   uint64
}

func (s *site) record() *internalpb.TenantRecord {
	record := pb.CloneOf(s.stored)
	own := record.Eras[len(record.Eras)-1]
	own.Starts = starts.List(own.Starts).Continue(s.starts, own.After)
	return record
}

// start lets the time jump by any amount, as wrong clocks do.
func (s *site) start(r *rand.Rand) {
	s.starts = s.starts.With(r.Uint64(), s.now)
	s.now += 1 + r.Uint64N(2)*r.Uint64N(1000)
}

// All copies serve at once, each with its own time. A replay must never cover a later write. Unless starts are forgotten, it
// must cover each write that the erasing copy had.
func TestRandomHistories(t *testing.T) {
	type erasure struct {
		step int
		p    Position
		had  []write
	}
	for seed := range uint64(300) {
		r, forgets := rand.New(rand.NewPCG(seed, 0)), seed%3 == 0
		sites, erasures := []*site{{now: 10, stored: copyOf(nil, r.Uint64(), 0, 0)}}, []erasure{}
		sites[0].start(r)
		for step := range 40 {
			s, source := sites[r.IntN(len(sites))], sites[r.IntN(len(sites))]
			switch s.now++; r.IntN(7) {
			case 0:
				for s.start(r); forgets && r.IntN(starts.Max) > 0; {
					s.start(r)
				}
			case 1: // disk images
				image := &site{s.now, s.starts, s.stored, slices.Clone(s.writes)}
				image.start(r)
				sites = append(sites, image)
			case 2: // a restore
				s.stored, s.writes, s.now = copyOf(source.record(), r.Uint64(), 0, source.now), slices.Clone(source.writes), max(s.now, source.now)
			case 3:
				erasures = append(erasures, erasure{step, Of(s.record(), s.now), slices.Clone(s.writes)})
			default:
				s.writes = append(s.writes, write{step, s.now})
			}
		}
		for _, s := range sites {
			record := s.record()
			for _, e := range erasures {
				before := e.p.Before(record, math.MaxUint64)
				for _, w := range s.writes {
					if covered := w.ts < before; covered && w.step > e.step || !covered && !forgets && slices.Contains(e.had, w) {
						t.Fatalf("seed %d: the erasure of step %d reaches %d, which is wrong for %+v", seed, e.step, before, w)
					}
				}
			}
		}
	}
}
