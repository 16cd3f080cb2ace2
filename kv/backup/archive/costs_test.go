package archive

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"math/rand/v2"
	"os"
	"runtime/debug"
	"runtime/metrics"
	"strconv"
	"sync"
	"testing"
	"time"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/encryption"
	"github.com/vipkv/vipkv/kv/backup/frame"
	"github.com/vipkv/vipkv/kv/backup/store"
	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// cost is what an operation has asked of the store, and the most memory that the process had at one of its requests.
type cost struct{ requests, bytes, listed, liveMiB, heldMiB int64 }

// meteredStore counts as S3 does, where a list takes a request for each 1,000 objects.
type meteredStore struct {
	store.Store
	mu   sync.Mutex
	cost cost
}

func (s *meteredStore) count(bytes, listed int) {
	memory := []metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/memory/classes/total:bytes"}, {Name: "/memory/classes/heap/released:bytes"}}
	metrics.Read(memory)
	mib := func(i int) int64 { return int64(memory[i].Value.Uint64() >> 20) }
	s.mu.Lock()
	defer s.mu.Unlock()
	c := s.cost
	s.cost = cost{c.requests + 1 + int64(listed/1000), c.bytes + int64(bytes), c.listed + int64(listed),
		max(c.liveMiB, mib(0)), max(c.heldMiB, mib(1)-mib(2))}
}

func (s *meteredStore) Put(ctx context.Context, name string, data []byte) error {
	s.count(0, 0)
	return s.Store.Put(ctx, name, data)
}

func (s *meteredStore) Get(ctx context.Context, name string) ([]byte, error) {
	data, err := s.Store.Get(ctx, name)
	s.count(len(data), 0)
	return data, err
}

func (s *meteredStore) GetRange(ctx context.Context, name string, offset, length int64) ([]byte, error) {
	s.count(int(length), 0)
	return s.Store.GetRange(ctx, name, offset, length)
}

func (s *meteredStore) Has(ctx context.Context, name string) (bool, error) {
	s.count(0, 0)
	return s.Store.Has(ctx, name)
}

func (s *meteredStore) List(ctx context.Context, prefix string, enter func(string) bool) iter.Seq2[store.Object, error] {
	return s.counted(s.Store.List(ctx, prefix, enter))
}

func (s *meteredStore) ListFrom(ctx context.Context, folder, start string, enter func(string) bool) iter.Seq2[store.Object, error] {
	return s.counted(s.Store.ListFrom(ctx, folder, start, enter))
}

func (s *meteredStore) counted(list iter.Seq2[store.Object, error]) iter.Seq2[store.Object, error] {
	return func(yield func(store.Object, error) bool) {
		n := 0
		for o, err := range list {
			if n++; !yield(o, err) {
				break
			}
		}
		s.count(0, n)
	}
}

// generator makes the runs of a job with idle tenants, whose chains begin at different times.
type generator struct {
	t        *testing.T
	store    store.Store
	random   *rand.ChaCha8
	every    time.Duration
	chain    int  // runs
	detached bool // the full parts are
	runs     int
	last     []*Part // of each tenant
}

func newGenerator(t *testing.T, tenants, chain int, every time.Duration) *generator {
	g := &generator{t: t, store: newMemoryStore(), random: rand.NewChaCha8([32]byte{}), every: every, chain: chain}
	if place := os.Getenv("VIPKV_COSTS_DESTINATION"); place != "" {
		var err error
		g.store, err = store.Open(t.Context(), fmt.Sprint(place, "/", time.Now().UnixNano()), store.Options{
			Endpoint: os.Getenv("AWS_ENDPOINT_URL"), AccessKey: os.Getenv("AWS_ACCESS_KEY_ID"), SecretKey: os.Getenv("AWS_SECRET_ACCESS_KEY")})
		must(t, err)
	}
	for i := range tenants {
		g.last = append(g.last, &Part{Name: fmt.Sprintf("tenant-%06d", i), ID: uint32(i + 1), Domain: g.random.Uint64()})
	}
	return g
}

func (g *generator) at(run int) proto.Timestamp {
	return proto.MakeTimestamp(day(20000).Physical()+int64(run)*g.every.Milliseconds(), 0)
}

// commit stores the next run, but no index.
func (g *generator) commit(a *Archive) {
	ctx, w := g.t.Context(), a.NewWriter("cluster", g.at(g.runs))
	var parts []*Part
	for i, last := range g.last {
		add := func(from proto.Timestamp) {
			p, sealed := &Part{Name: last.Name, ID: last.ID, Domain: last.Domain, From: from, Keys: last.Keys, OldestKey: 1}, make([]byte, 64)
			_, _ = g.random.Read(sealed[48:])
			if from == 0 {
				keys, err := gproto.Marshal(&internalpb.TenantKeys{DomainId: p.Domain, Deks: []*internalpb.WrappedDek{{Id: encryption.DEKOf(sealed)}}})
				must(g.t, err)
				p.Keys = []KeysRef{{w.run.To, sumOfKeys(keys)}}
				must(g.t, a.store.Put(ctx, p.Keys[0].name(p.Domain), withHeader(keys)))
			}
			description := &vipkvpb.BackupFrame{Section: frame.Description, Sealed: sealed}
			if from == 0 && g.detached {
				g.storeDetached(w, p, description)
			} else {
				must(g.t, w.Add(ctx, p, description))
			}
			parts, g.last[i] = append(parts, p), p
		}
		if add(last.To); g.runs > 0 && g.runs%g.chain == i*g.chain/len(g.last) {
			add(0)
		}
	}
	_, _, err := w.Commit(ctx, parts, nil, nil)
	must(g.t, err)
	g.runs++
}

func (g *generator) storeDetached(w *Writer, p *Part, description *vipkvpb.BackupFrame) {
	ctx := g.t.Context()
	p.Detached, p.Run, p.To = true, &Run{Cluster: "cluster"}, w.run.To
	full, err := w.archive.ResumeFull(ctx, p)
	must(g.t, err)
	must(g.t, full.Add(ctx, &vipkvpb.ReadBackupResponse{Frames: []*vipkvpb.BackupFrame{description}}, 0))
	must(g.t, full.Commit(ctx, p.To))
}

// run does what a job does with the archive.
func (g *generator) run(a *Archive) {
	ctx, horizon, oldest := g.t.Context(), g.at(g.runs)-day(8), map[uint64]proto.Timestamp{}
	for _, p := range g.last {
		oldest[p.Domain] = horizon
	}
	tips, err := a.Tips(ctx, "cluster", oldest, nil)
	must(g.t, err)
	for _, p := range g.last {
		tip := tips[p.Domain]
		keys, err := a.NewWriter("cluster", g.at(g.runs)).Keys(ctx, tip)
		if err != nil || keys.Damage != nil || tip.First != p.Keys[0].run || tip.First != g.at(g.runs-1-tip.Incrementals) {
			g.t.Fatalf("the tip of %s is %+v: %v", p.Name, tip, err)
		}
	}
	g.commit(a)
	must(g.t, a.UpdateIndex(ctx, horizon))
}

func (g *generator) restore(a *Archive) { g.restoreTo(a, 0) }

func (g *generator) restoreEarlier(a *Archive) { g.restoreTo(a, g.at(g.runs-4)-1) }

func (g *generator) restoreTo(a *Archive, at proto.Timestamp) {
	ctx, name := g.t.Context(), g.last[0].Name
	c, err := a.CatalogFor(ctx, "", name, at)
	must(g.t, err)
	tenant, chain, err := c.Find(ctx, name, at)
	must(g.t, err)
	problems, err := (&Verifier{Archive: a}).checkParts(ctx, tenant.Summary, chain)
	if err != nil || len(problems) > 0 || chain.Last() < cmp.Or(at, g.at(g.runs-1)) {
		g.t.Fatal(chain, problems, err)
	}
}

func (g *generator) list(a *Archive) {
	c, err := a.Overview(g.t.Context())
	must(g.t, err)
	if got := c.Tenants[0].Windows(); len(got) != 1 || got[0] != (Window{g.at(0), g.at(g.runs - 1)}) {
		g.t.Fatal(got)
	}
}

// prune finds the same few runs to delete at each age.
func (g *generator) prune(a *Archive) {
	pruned, err := a.Prune(g.t.Context(), PruneOptions{Now: time.UnixMilli(g.at(g.runs).Physical()),
		Keep: time.Duration(g.runs-g.chain-4) * g.every, DryRun: true})
	if err != nil || len(pruned.Runs) == 0 || len(pruned.Problems) > 0 {
		g.t.Fatal(pruned, err)
	}
}

// measure returns the mean cost of an operation in a new process.
func (g *generator) measure(name string, times int64, operation func(*Archive)) cost {
	debug.FreeOSMemory()
	s := &meteredStore{Store: g.store}
	s.count(0, 0)
	before, runs := s.cost.liveMiB, g.runs
	s.cost = cost{}
	for range times {
		operation(New(s))
	}
	c := cost{s.cost.requests / times, s.cost.bytes / times, s.cost.listed / times, s.cost.liveMiB - before, s.cost.heldMiB}
	g.t.Logf("%4d runs, %-18s %+v", runs, name+":", c)
	return c
}

// An archive with ten times the runs costs little more. Its runs are stored without an index, as by an older release.
//
// VIPKV_COSTS_TENANTS sets the number of tenants, and VIPKV_COSTS_DESTINATION replaces the store in memory.
func TestCostsDoNotGrowWithAge(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: it stores thousands of runs")
	}
	tenants, err := strconv.Atoi(cmp.Or(os.Getenv("VIPKV_COSTS_TENANTS"), "100"))
	must(t, err)
	for _, c := range []struct {
		name  string
		chain int
		every time.Duration
	}{{"long-chains", 880, 5 * time.Minute}, {"short-chains", 44, 5 * time.Minute}, {"months", 44, 4 * time.Hour}} {
		t.Run(c.name, func(t *testing.T) {
			g, young := newGenerator(t, tenants, c.chain, c.every), map[string]cost{}
			for _, runs := range []int{88, 880} {
				// expect lets the requests and bytes grow by a factor.
				expect := func(name string, factor float64, times int64, operation func(*Archive)) cost {
					got := g.measure(name, times, operation)
					was := cmp.Or(young[name], got)
					young[name] = was
					if float64(got.requests) > factor*float64(was.requests) || float64(got.bytes) > factor*float64(was.bytes) ||
						got.liveMiB > 2*was.liveMiB+16 || got.heldMiB > 256 {
						t.Errorf("%s costs %+v after %d runs, and cost %+v after a tenth", name, got, runs, was)
					}
					return got
				}
				for g.runs < runs {
					g.commit(New(g.store))
				}
				expect("run without index", 10, 1, g.run)
				_, err := New(g.store).Index(t.Context(), IndexOptions{})
				must(t, err)
				if got := expect("run", 1.5, 16, g.run); c.name == "months" && 2*got.listed > 3*young["run"].listed {
					t.Errorf("a run lists %d objects, and listed %d", got.listed, young["run"].listed)
				}
				if c.name != "months" { // an overview reads one segment for each period
					expect("list", 2, 1, g.list)
				}
				if c.chain < 88 {
					expect("restore", 2, 1, g.restore)
					expect("prune", 1.5, 1, g.prune)
				}
			}
		})
	}
}

// Each tenant has a detached full part each week. The costs vary within a period of the index, so the test takes the highest.
func TestCostsOfListingDoNotGrowWithAge(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: it stores the runs of a year")
	}
	g, young := newGenerator(t, 10, 7, 24*time.Hour), map[string]cost{}
	g.detached = true
	g.commit(New(g.store))
	for _, days := range []int{36, 360} {
		for g.runs < days {
			g.run(New(g.store))
		}
		most := map[string]cost{}
		for range g.chain {
			for i, name := range []string{"run", "restore", "restore --at"} {
				got, was := g.measure(name, 1, []func(*Archive){g.run, g.restore, g.restoreEarlier}[i]), most[name]
				most[name] = cost{requests: max(got.requests, was.requests), bytes: max(got.bytes, was.bytes), listed: max(got.listed, was.listed)}
			}
		}
		for name, got := range most {
			was := cmp.Or(young[name], got)
			young[name] = was
			if name != "run" {
				was.listed += int64(days / g.chain) // one object with keys for each of the tenant's chains
			}
			if 2*got.requests > 3*was.requests || 2*got.bytes > 3*was.bytes || 2*got.listed > 3*was.listed {
				t.Errorf("a %s costs %+v after %d days, and cost %+v after a tenth", name, got, days, young[name])
			}
		}
	}
}

// The commands that speak for the whole archive list all its runs. Nothing that a pruned run leaves behind may add to that.
func TestCostsOfAPrunedArchiveDoNotGrowWithAge(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: it stores the runs of three years")
	}
	g, young := newGenerator(t, 10, 7, 24*time.Hour), map[string]cost{}
	g.detached = true
	g.commit(New(g.store))
	prune := func(a *Archive) {
		_, err := a.Prune(t.Context(), PruneOptions{Now: time.UnixMilli(g.at(g.runs).Physical()), Keep: 30 * g.every})
		must(t, err)
	}
	read := func(catalog func(*Archive, context.Context) (*Catalog, error)) func(*Archive) {
		return func(a *Archive) {
			if c, err := catalog(a, t.Context()); err != nil || len(c.Tenants) != len(g.last) {
				t.Fatal(c, err)
			}
		}
	}
	for _, days := range []int{15 * g.chain, 156 * g.chain} {
		for g.runs < days {
			if g.runs%g.chain == 0 {
				prune(New(g.store))
			}
			g.run(New(g.store))
		}
		for i, name := range []string{"prune", "list", "whole catalog"} {
			got := g.measure(name, 1, []func(*Archive){prune, read((*Archive).Overview), read((*Archive).Catalog)}[i])
			was := cmp.Or(young[name], got)
			young[name] = was
			if 2*got.requests > 3*was.requests || 2*got.bytes > 3*was.bytes || 2*got.listed > 3*was.listed {
				t.Errorf("a %s costs %+v after %d days, and cost %+v after a tenth", name, got, days, was)
			}
		}
	}
}
