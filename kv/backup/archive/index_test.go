package archive

import (
	"bytes"
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/encryption"
	"github.com/vipkv/vipkv/kv/backup/frame"
	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// history makes random runs: of several jobs and clusters, with new, deleted, omitted, replaced, copied and forgotten
// tenants, with forks, gaps and detached parts, and with lost or damaged objects.
type history struct {
	t          *testing.T
	random     *rand.Rand
	store      *memoryStore
	cluster    string
	tenants    []*Part // what the parts of each live tenant say about it
	domains    uint64
	oneCluster bool // no other cluster takes over
	recent     int  // the restores that have left out old runs
	runs       []proto.Timestamp
}

func (h *history) oneIn(n int) bool { return h.random.IntN(n) == 0 }

func (h *history) someRun() proto.Timestamp { return h.runs[h.random.IntN(len(h.runs))] }

func (h *history) newTenant(name string) *Part {
	h.domains++
	return &Part{Name: name, ID: uint32(h.domains), Domain: h.domains}
}

func (h *history) tips(s *memoryStore) map[uint64]Tip {
	oldest := map[uint64]proto.Timestamp{}
	for _, p := range h.tenants {
		oldest[p.Domain] = h.runs[len(h.runs)-1] - day(2)
	}
	tips, err := New(s).Tips(h.t.Context(), h.cluster, oldest, nil)
	must(h.t, err)
	return tips
}

// disturb may change the tenants or the stored objects before a run.
func (h *history) disturb(to proto.Timestamp) {
	ctx, i := h.t.Context(), h.random.IntN(len(h.tenants))
	switch p, other := h.tenants[i], h.tenants[(i+1)%len(h.tenants)]; h.random.IntN(70) {
	case 0:
		must(h.t, New(h.store).Forget(ctx, p.Domain))
		fallthrough
	case 1:
		h.tenants[i] = h.newTenant(p.Name)
	case 2, 3:
		r := Succession{p.Domain, other.Domain, to - 1, p.Name, other.Name}
		p.Name, other.Name, other.Since = other.Name, p.Name, r.At
		p.Successions, other.Successions = append(p.Successions, r), append(other.Successions, r)
	case 4:
		h.tenants[i] = h.newTenant(p.Name)
		h.tenants[i].Sources, h.tenants[i].Since = []uint64{p.Domain}, to-1
		fallthrough
	case 5:
		if !h.oneCluster {
			h.cluster = fmt.Sprint("cluster", h.random.IntN(3))
		}
	case 6:
		f := folder{to: h.someRun()}
		must(h.t, h.store.Delete(ctx, []string{f.manifest(), f.object(0)}[h.random.IntN(2)]))
	case 7, 8, 9:
		if names := h.store.names(indexFolder); h.oneIn(6) {
			name := folder{to: h.someRun()}.manifest()
			must(h.t, h.store.Put(ctx, name, make([]byte, h.store.objects[name].Size)))
		} else if len(names) > 0 {
			must(h.t, h.store.Put(ctx, names[h.random.IntN(len(names))], h.store.objects[names[0]].data[h.random.IntN(2):]))
		}
	}
}

func (h *history) run() {
	ctx, a, to := h.t.Context(), New(h.store), h.runs[len(h.runs)-1]+proto.MakeTimestamp(1+h.random.Int64N(10*3600*1000), 0)
	h.disturb(to)
	w, tips, included := a.NewWriter(h.cluster, to), h.tips(h.store), h.tenants
	var only []string
	if h.oneIn(6) {
		only, included = []string{included[0].Name}, included[:1]
	}
	var parts []*Part
	var omitted []Omission
	for _, tenant := range included {
		if tip := tips[tenant.Domain]; tip.Newest != nil && h.oneIn(20) {
			omitted = append(omitted, Omission{Domain: tenant.Domain, Name: tenant.Name, Newest: tip.Newest.To})
		} else {
			parts = append(parts, h.parts(w, tenant, tip)...)
		}
	}
	_, _, err := w.Commit(ctx, parts, only, omitted)
	must(h.t, err)
	h.runs = append(h.runs, to)
	if !h.oneIn(8) { // otherwise the job is of an older release
		must(h.t, a.UpdateIndex(ctx, to-day(8)))
	}
}

func (h *history) parts(w *Writer, tenant *Part, tip Tip) (parts []*Part) {
	ctx, description := h.t.Context(), &vipkvpb.BackupFrame{Section: frame.Description, Sealed: make([]byte, 64+h.random.IntN(9))}
	if tip.Part != nil && !h.oneIn(60) {
		p := new(*tenant)
		p.From, p.Keys, p.Sources = tip.Part.To, tip.Part.Keys, nil
		if tip.First == 0 {
			p.Awaits = tip.Unfinished.To
		} else if tip.Part.From != 0 && h.oneIn(30) {
			p.From = tip.Part.From
		}
		must(h.t, w.Add(ctx, p, description))
		parts = append(parts, p)
	}
	if tip.Unfinished != nil && h.oneIn(20) {
		must(h.t, w.archive.Abandon(ctx, tip.Unfinished.FullID()))
	} else if tip.Unfinished != nil && !tip.Abandoned && h.oneIn(5) {
		full, err := w.archive.ResumeFull(ctx, tip.Unfinished)
		must(h.t, err)
		must(h.t, full.Add(ctx, &vipkvpb.ReadBackupResponse{Frames: []*vipkvpb.BackupFrame{description}}, 0))
		must(h.t, full.Commit(ctx, w.run.To))
	}
	if len(parts) > 0 && !h.oneIn(10) {
		return parts
	}
	p := new(*tenant)
	keys, err := gproto.Marshal(&internalpb.TenantKeys{DomainId: p.Domain, Deks: []*internalpb.WrappedDek{{Id: encryption.DEKOf(description.Sealed)}}})
	must(h.t, err)
	p.Keys, p.OldestKey, p.Detached = []KeysRef{{w.run.To, sumOfKeys(keys)}}, h.random.Uint32(), h.oneIn(3)
	if must(h.t, h.store.Put(ctx, p.Keys[0].name(p.Domain), withHeader(keys))); !p.Detached {
		must(h.t, w.Add(ctx, p, description))
	}
	return append(parts, p)
}

func withoutIndex(t *testing.T, s *memoryStore) *memoryStore {
	s = s.clone()
	must(t, s.Purge(t.Context(), indexFolder))
	return s
}

func partsText(parts ...*Part) (text string) {
	for _, p := range parts {
		if p != nil {
			text += fmt.Sprintln(p.Domain, p.Name, p.Run.Cluster, p.From, p.To, p.Keys, p.Frames)
		}
	}
	return text
}

func catalogText(c *Catalog) string {
	text := fmt.Sprintln(c.Damaged, c.takenOver, c.successions)
	for _, r := range c.Runs {
		omitted := slices.SortedFunc(slices.Values(r.Omitted), func(a, b Omission) int { return cmp.Compare(a.Domain, b.Domain) })
		text += fmt.Sprintln(r.folder(), r.Cluster, r.Only, r.Objects, omitted, len(c.awaited[r.To]))
	}
	for _, p := range c.Unfinished() {
		text += fmt.Sprintln(p.FullID(), p.To)
	}
	for _, s := range c.Tenants {
		text += fmt.Sprintln(s.Domain, s.names, s.Successions, s.Deleted, s.Gone, s.Broken, s.PartCount, s.Bytes, s.spans, &s.present,
			&s.linked, s.Newest(), s.keys, s.origin, len(c.Successors(s, 0)))
	}
	return text
}

// restoreText describes the chain of a moment, and the later parts of the tenant and its successors.
func restoreText(t *testing.T, c *Catalog, name string, at proto.Timestamp) string {
	tenant, chain, err := c.Find(t.Context(), name, at)
	if err != nil {
		return fmt.Sprintf("%T", err)
	}
	if at == 0 {
		at = chain.Last()
	}
	text := partsText(chain.UpTo(at)...) + fmt.Sprintln(tenant.CheckObjects(t.Context(), chain.UpTo(at)))
	for _, s := range append(c.Successors(tenant.Summary, at), tenant.Summary) {
		loaded, err := c.Load(t.Context(), s)
		must(t, err)
		for _, parts := range [][]*Part{loaded.Parts(), loaded.Orphans} {
			slices.SortFunc(parts, func(a, b *Part) int { return strings.Compare(partsText(a), partsText(b)) })
			text += "later:\n" + partsText(slices.DeleteFunc(parts, func(p *Part) bool { return p.To <= at })...)
		}
	}
	return text
}

func expectSame(t *testing.T, what, indexed, plain string) {
	t.Helper()
	if indexed != plain {
		t.Fatalf("%s differs. With the index:\n%s\nWithout:\n%s", what, indexed, plain)
	}
}

// compare checks that the index changes no result, and returns the number of runs for which it stands in.
func (h *history) compare() (indexed int) {
	ctx, t, plain := h.t.Context(), h.t, withoutIndex(h.t, h.store)
	whole, err := New(plain).Catalog(ctx)
	must(t, err)
	overview, err := New(h.store).Overview(ctx)
	must(t, err)
	expectSame(t, "the catalog", catalogText(overview), catalogText(whole))
	tipText := func(tip Tip) string {
		text := partsText(tip.Part, tip.Newest, tip.Unfinished)
		tip.Part, tip.Newest, tip.Unfinished = nil, nil, nil
		return fmt.Sprint(text, tip)
	}
	got, want := h.tips(h.store), h.tips(plain)
	for _, p := range h.tenants {
		expectSame(t, "a tip", tipText(got[p.Domain]), tipText(want[p.Domain]))
		moments := []proto.Timestamp{0, h.someRun() - proto.Timestamp(h.random.IntN(2))}
		if lately := h.runs[len(h.runs)-2-int(p.Domain%8)]; h.oneCluster {
			moments = append(moments, lately, lately-1)
		}
		for _, at := range moments {
			c, err := New(h.store).CatalogFor(ctx, "", p.Name, at)
			must(t, err)
			if c.listing.from > whole.Runs[0].To {
				h.recent++
			}
			expectSame(t, fmt.Sprint("a restore to ", at), restoreText(t, c, p.Name, at), restoreText(t, whole, p.Name, at))
		}
	}
	return len(slices.DeleteFunc(overview.Runs, func(r *Run) bool { return !r.indexed }))
}

// prune checks that the index lets Prune delete the same runs, and nothing else that it would keep.
func (h *history) prune() {
	now, before, plain := time.UnixMilli(h.runs[len(h.runs)-1].Physical()), h.store.clone(), withoutIndex(h.t, h.store)
	o := PruneOptions{Now: now, Keep: now.Sub(time.UnixMilli(h.someRun().Physical()))}
	for _, s := range []*memoryStore{h.store, plain} {
		_, err := New(s).Prune(h.t.Context(), o)
		must(h.t, err)
	}
	expectSame(h.t, "a prune", fmt.Sprint(h.store.names(runsFolder)), fmt.Sprint(plain.names(runsFolder)))
	for _, name := range append(plain.names(keysFolder), plain.names(fullsFolder)...) {
		expectSame(h.t, "a prune", h.store.objects[name].Name, name)
	}
	if h.oneIn(2) { // an older release leaves the index as it was
		h.store = withoutIndex(h.t, plain)
		for _, name := range before.names(indexFolder) {
			h.store.objects[name] = before.objects[name]
		}
	}
}

func TestIndexChangesNoResult(t *testing.T) {
	seeds, indexed, recent := 28, 0, 0
	if testing.Short() {
		seeds = 2
	}
	for seed := range seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			h := &history{t: t, random: rand.New(rand.NewPCG(uint64(seed), 0)), store: newMemoryStore(), cluster: "cluster0",
				runs: []proto.Timestamp{day(100)}, oneCluster: seed >= 20}
			h.tenants = []*Part{h.newTenant("a"), h.newTenant("b"), h.newTenant("c")}
			for i := 1; i <= 100; i++ {
				if h.run(); i%45 == 0 {
					h.prune()
				}
				if i%10 == 0 {
					indexed += h.compare()
				}
			}
			recent += h.recent
		})
	}
	if indexed == 0 || recent == 0 && !testing.Short() {
		t.Errorf("the index stood in for %d runs, and %d restores left out old runs", indexed, recent)
	}
}

// The false segments have the right names and checksums.
func TestIndexThatLiesChangesNoRestoreAndNoPrune(t *testing.T) {
	for name, falsify := range map[string]func(*segment, *stretch){
		"hides a tenant":     func(_ *segment, st *stretch) { st.Head.Domain++ },
		"hides parts":        func(_ *segment, st *stretch) { st.Last = st.First },
		"invents full parts": func(_ *segment, st *stretch) { st.Head.From = 0 },
		"hides full parts":   func(_ *segment, st *stretch) { st.Head.From = st.Head.To - 1 },
		"hides keys":         func(_ *segment, st *stretch) { st.Head.Keys, st.TailBytes = nil, 0 },
		"renames tenants":    func(_ *segment, st *stretch) { st.Head.Name = fmt.Sprintf("tenant-%06d", st.Head.ID%3) },
		"invents a replacement": func(s *segment, st *stretch) {
			st.Head.Successions = []Succession{{s.stretches[0].Head.Domain, st.Head.Domain, forever - 1, "tenant-000000", "former"}}
		},
	} {
		t.Run(name, func(t *testing.T) {
			ctx, g, objects := t.Context(), newGenerator(t, 3, 12, time.Hour), newMemoryStore()
			g.store = objects
			for g.commit(New(objects)); g.runs < 70; {
				g.run(New(objects))
			}
			for _, name := range objects.names(indexFolder + "20") { // the segments
				s, err := parseSegment(objects.objects[name].data)
				must(t, err)
				for _, st := range s.stretches {
					falsify(s, st)
				}
				content, err := s.encode()
				must(t, err)
				must(t, objects.Put(ctx, name, content))
			}
			whole, err := New(objects).Catalog(ctx)
			must(t, err)
			for _, at := range []proto.Timestamp{0, g.at(30), g.at(50) + 1} {
				c, err := New(objects).CatalogFor(ctx, "", g.last[0].Name, at)
				must(t, err)
				expectSame(t, fmt.Sprint("a restore to ", at), restoreText(t, c, g.last[0].Name, at), restoreText(t, whole, g.last[0].Name, at))
			}
			for seed := range uint64(4) {
				(&history{t: t, store: objects.clone(), random: rand.New(rand.NewPCG(seed, 0)), runs: []proto.Timestamp{g.at(20), g.at(40), g.at(69)}}).prune()
			}
			for _, rebuilt := range []bool{false, true} {
				if problems, err := whole.CheckIndex(ctx); err != nil || (len(problems) == 0) != rebuilt {
					t.Errorf("rebuilt: %v; the check finds %v, %v", rebuilt, problems, err)
				}
				_, err := New(objects).Index(ctx, IndexOptions{Rebuild: true})
				must(t, err)
			}
		})
	}
}

func TestIndexDoesNotHideAMissingObjectFromAJob(t *testing.T) {
	g := newGenerator(t, 1, 100, time.Minute)
	for g.commit(New(g.store)); g.runs < 40; {
		g.run(New(g.store))
	}
	must(t, g.store.Delete(t.Context(), folder{to: g.at(17)}.object(0)))
	tips, err := New(g.store).Tips(t.Context(), "cluster", map[uint64]proto.Timestamp{g.last[0].Domain: 0}, nil)
	if tip := tips[g.last[0].Domain]; err != nil || tip.Part != nil || tip.Newest == nil {
		t.Errorf("the tip of a broken chain is %+v: %v", tip, err)
	}
}

// The generator checks each tip.
func TestTipsFollowAChainBeyondTheRecentRuns(t *testing.T) {
	g := newGenerator(t, 2, 100, 24*time.Hour)
	for g.commit(New(g.store)); g.runs < 70; {
		g.run(New(g.store))
	}
}

func FuzzSegment(f *testing.F) {
	f.Add([]byte(`{"run":{"to":"1"}} {"run":{"to":"2"},"like":1} {"stretch":{"head":{"name":"a"},"last":1}}`))
	f.Add([]byte(`{"run":{"to":"5"}} {"run":{"to":"6","only":["b"]}} {"run":{"to":"7"}} {"stretch":{"head":{"from":"2","awaits":"1"},"last":2}}`))
	f.Fuzz(func(t *testing.T, text []byte) {
		s, err := parseSegmentLines(bytes.NewReader(text))
		if err != nil {
			return
		}
		content, err := s.encode()
		must(t, err)
		s, err = parseSegment(content)
		must(t, err)
		c := newCatalog(New(newMemoryStore()), &listing{}, scope{})
		must(t, c.fill(t.Context(), func() error { return c.visitSegment(t.Context(), s) }))
		_, _ = c.focus("", "a", 0), c.neededToPrune(1)
	})
}
