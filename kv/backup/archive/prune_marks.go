package archive

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"

	"github.com/vipkv/vipkv/kv/backup/store"
	"github.com/vipkv/vipkv/proto"
)

const (
	// deletedName begins the names of the objects that hold pruneMarks.deleted.
	deletedName = prunedName + ".deleted"
	// remnantsName begins the names of the objects that hold pruneMarks.remnants.
	remnantsName = prunedName + ".successors"
)

var prunedPattern = regexp.MustCompile(`^` + prunedName + `((\.deleted|\.successors)?\.\d+)?$`)

// pruneMarks says which parts Prune may have deleted. A part that has lost its predecessor in this way is no damage.
type pruneMarks struct {
	floors map[uint64]proto.Timestamp // by domain: the start of the oldest chain that it needs
	// deleted has, by domain, a timestamp at which the runs showed that the tenant was deleted. A deleted tenant keeps its
	// last chain, but the later runs that show its deletion are pruned.
	deleted  map[uint64]proto.Timestamp
	remnants map[uint64]remnant // by domain
	objects  []string           // that hold them

	archived      error           // of the newest object that is archived, if any
	archivedUntil proto.Timestamp // when that was stored; its floors are earlier
}

// addRemnant adds a remnant, unless the marks have one of the domain that is at least as new.
func (m pruneMarks) addRemnant(domain uint64, r remnant) {
	if r.Newest > m.remnants[domain].Newest {
		m.remnants[domain] = r
	}
}

// merge adds the marks in the body of an object. It returns false if the body is malformed.
func (m pruneMarks) merge(name string, body []byte) bool {
	if strings.HasPrefix(name, remnantsName) {
		var stored map[uint64]remnant
		if json.Unmarshal(body, &stored) != nil {
			return false
		}
		for domain, r := range stored {
			if len(r.Names) == 0 {
				return false
			}
			m.addRemnant(domain, r)
		}
		return true
	}
	var stored map[uint64]proto.Timestamp
	if json.Unmarshal(body, &stored) != nil {
		return false
	}
	marks := m.floors
	if strings.HasPrefix(name, deletedName) {
		marks = m.deleted
	}
	for domain, at := range stored {
		marks[domain] = max(marks[domain], at)
	}
	return true
}

func (m pruneMarks) cover(p *Part) bool { return p.before(m.floors[p.Domain]) }

func (a *Archive) readPruneMarks(ctx context.Context) (m pruneMarks, damaged []error, err error) {
	m.floors, m.deleted, m.remnants = map[uint64]proto.Timestamp{}, map[uint64]proto.Timestamp{}, map[uint64]remnant{}
	stored := map[string]proto.Timestamp{}
	for o, err := range a.store.List(ctx, prunedName, nil) {
		if err != nil {
			return m, nil, err
		} else if prunedPattern.MatchString(o.Name) {
			m.objects, stored[o.Name] = append(m.objects, o.Name), proto.MakeTimestamp(max(o.Modified.UnixMilli(), 0), 0)
		}
	}
	for _, name := range slices.Clone(m.objects) {
		body, err := a.get(ctx, name)
		if err == nil && !m.merge(name, body) {
			err = a.wrap(name, ErrDamaged)
		}
		if errors.Is(err, ErrDamaged) {
			damaged = append(damaged, err)
		} else if errors.Is(err, store.ErrArchived) { // it can come back, so it is not replaced
			damaged, m.objects = append(damaged, err), slices.DeleteFunc(m.objects, func(o string) bool { return o == name })
			if stored[name] >= m.archivedUntil {
				m.archived, m.archivedUntil = err, stored[name]
			}
		} else if err != nil && !errors.Is(err, store.ErrMissing) { // another Prune may have replaced it
			return m, nil, err
		}
	}
	return m, damaged, nil
}

// storePruneMarks stores the marks under a name of their own, which a concurrent Prune cannot overwrite, and deletes the
// objects from which they were read. It also replaces the object that 0.3.0 reads, unless a lock forbids that.
func (a *Archive) storePruneMarks(ctx context.Context, m pruneMarks) error {
	if len(m.deleted) > 0 {
		if err := a.putJSON(ctx, fmt.Sprintf("%s.%d", deletedName, rand.Uint64()), m.deleted); err != nil {
			return err
		}
	}
	if len(m.remnants) > 0 {
		if err := a.putJSON(ctx, fmt.Sprintf("%s.%d", remnantsName, rand.Uint64()), m.remnants); err != nil {
			return err
		}
	}
	body, err := json.Marshal(m.floors)
	if err != nil {
		return err
	}
	name := fmt.Sprintf("%s.%d", prunedName, rand.Uint64())
	if err := a.store.Put(ctx, name, withHeader(body)); err != nil {
		return err
	}
	if err = a.store.Put(ctx, prunedName, withHeader(body)); errors.Is(err, store.ErrRefused) {
		err = nil
	}
	for _, old := range m.objects {
		if err == nil && old != prunedName {
			if err = a.store.Delete(ctx, old); errors.Is(err, store.ErrRefused) {
				err = nil // a later Prune deletes it
			}
		}
	}
	return err
}

// Superseded returns the domains among tips whose chains Prune has deleted, or is deleting, because another job has begun
// a newer one. A run calls it after its commit, since a part that continues such a chain cannot be restored.
func (a *Archive) Superseded(ctx context.Context, tips map[uint64]Tip) (map[uint64]bool, error) {
	marks, _, err := a.readPruneMarks(ctx) // verify reports damaged marks
	domains := map[uint64]bool{}
	for domain, tip := range tips {
		first := tip.First
		if tip.Unfinished != nil && (first == 0 || tip.Unfinished.To == marks.floors[domain]) { // it may be finished by now
			first = tip.Unfinished.To
		}
		if tip.Part != nil && first < marks.floors[domain] {
			domains[domain] = true
		}
	}
	return domains, err
}

// checkNewRuns fails if a run that was committed after the catalog was read continues a chain that is to be deleted. It
// follows the storing of the marks, and a run reads the marks after its commit (see Superseded). So at least one of the
// two notices the other.
func (p *pruning) checkNewRuns(ctx context.Context) error {
	now, err := p.archive.listFrom(ctx, 0)
	if err != nil {
		return err
	}
	for _, editions := range now.runs {
		if _, known := p.listing.find(editions[0], editions[0].manifest()); known {
			continue
		}
		m, err := p.archive.manifest(ctx, editions...)
		if unusable(err) {
			continue
		} else if err != nil {
			return err
		}
		for _, part := range m.Parts {
			if s := p.byDomain[part.Domain]; s != nil && !s.Forgotten && p.deletesChainEndingAt(s, part.From) {
				return fmt.Errorf("a backup has meanwhile continued an old chain of tenant %q; prune again", s.Name)
			}
		}
	}
	return nil
}

// deletesChainEndingAt reports whether the tenant has chains that end at a timestamp, and needs none of them.
func (p *pruning) deletesChainEndingAt(s *Summary, last proto.Timestamp) (deletes bool) {
	for _, span := range s.spans {
		if span.Last == last {
			if deletes = span.First < p.floors[s.Domain]; !deletes {
				return false
			}
		}
	}
	return deletes
}
