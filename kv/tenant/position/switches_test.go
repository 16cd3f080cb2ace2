package position

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/vipkv/vipkv/proto/starts"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// resident is one of several copies in a cluster, of whose site it uses only the time and the starts.
type resident struct {
	home   *site
	stored *internalpb.TenantRecord
	writes []write
}

func (c *resident) record() *internalpb.TenantRecord {
	return (&site{starts: c.home.starts, stored: c.stored}).record()
}

// move is a switch, a switch by release 0.7.0, or a promotion.
func (c *resident) move(r *rand.Rand, to *site) {
	c.stored, to.now = c.record(), max(to.now, c.home.now)+1
	kind, cluster, own := r.IntN(3), to.starts, c.stored.Eras[len(c.stored.Eras)-1]
	if kind == 0 {
		cluster = starts.List{{Id: starts.Forgotten}, {Id: cluster.Last().Id, After: to.now}}
	}
	own.Starts, c.home = starts.List(own.Starts).Continue(cluster, c.home.now), to
	if c.stored.Generation += 2; kind == 2 {
		c.stored.Eras = copyOf(c.stored, own.Domain, r.Uint64(), to.now).Eras
	}
}

// forget drops the older starts of an era, as many later ones would.
func (c *resident) forget(r *rand.Rand) {
	c.stored = c.record()
	era := c.stored.Eras[r.IntN(len(c.stored.Eras))]
	era.Starts = starts.List(era.Starts).Newest(1 + r.IntN(2))
}

// clone copies the moment of one of the writes of the present era.
func (c *resident) clone(r *rand.Rand) *resident {
	source, at := c.record(), c.home.now
	if len(c.writes) > 0 {
		at = max(c.writes[r.IntN(len(c.writes))].ts, source.Eras[len(source.Eras)-1].After)
	}
	stored := copyOf(source, r.Uint64(), 0, at)
	c.home.now++
	stored.HistoryFrom, stored.CreatedMs = c.home.now, 1
	return &resident{c.home, stored, slices.DeleteFunc(slices.Clone(c.writes), func(w write) bool { return w.ts > at })}
}

// Copies move between two clusters, each with its own time. An erasure must never cover a later write of another copy. If
// none moves, it must cover each earlier one.
func TestProvenInRandomHistories(t *testing.T) {
	type erasure struct {
		step int
		at   uint64
		by   *resident
	}
	for seed := range uint64(1000) {
		r, moves := rand.New(rand.NewPCG(seed, 0)), seed%3 != 0
		sites := []*site{{now: 10}, {now: 10}}
		sites[0].start(r)
		sites[1].start(r)
		copies, erasures := []*resident{{home: sites[0], stored: copyOf(nil, r.Uint64(), 0, 0)}}, []erasure{}
		for step := range 40 {
			c := copies[r.IntN(len(copies))]
			switch c.home.now += 2; r.IntN(8) {
			case 0:
				sites[r.IntN(2)].start(r)
			case 1:
				copies = append(copies, c.clone(r))
			case 2:
				if moves {
					c.move(r, sites[1-slices.Index(sites, c.home)])
				}
			case 3:
				erasures = append(erasures, erasure{step, c.home.now, c})
			case 4: // a replacement
				if old := copies[r.IntN(len(copies))]; old != c && old.home == c.home {
					c.stored.HistoryFrom, c.stored.CreatedMs = c.home.now, 0 // all timestamps here lie in the first millisecond
					c.stored.Successions = append(c.stored.Successions, &vipkvpb.Succession{PredecessorDomain: old.stored.Keys.DomainId, At: c.home.now})
				}
			case 5:
				if moves && seed%4 < 2 {
					c.forget(r)
					break
				}
				fallthrough
			default:
				c.writes = append(c.writes, write{step, c.home.now})
			}
		}
		for _, c := range copies {
			for _, e := range erasures {
				before := proven(c.record(), e.by.record(), e.at, []starts.List{nil, c.home.starts}[seed%2])
				for _, w := range c.writes {
					if covered := w.ts < before; covered && w.step > e.step || !covered && !moves && w.step < e.step {
						t.Fatalf("seed %d: the erasure of step %d at %d reaches %d, which is wrong for %+v\n%v\n%v", seed, e.step, e.at, before, w, c.record(), e.by.record())
					}
				}
			}
		}
	}
}
