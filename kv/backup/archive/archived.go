package archive

import (
	"errors"
	"slices"

	"github.com/vipkv/vipkv/kv/backup/store"
	"github.com/vipkv/vipkv/proto"
)

// A lifecycle rule may move old objects to an archive class, where they cannot be read. A catalog treats such an object like a damaged
// one that may come back from a copy, so it stops only what needs it. But it is no fault, and commands report it apart.

// SplitArchived divides errors into those about archived objects and the others.
func SplitArchived(errs []error) (archived, others []error) {
	for _, err := range errs {
		if errors.Is(err, store.ErrArchived) {
			archived = append(archived, err)
		} else {
			others = append(others, err)
		}
	}
	return archived, others
}

// archivedRun returns the timestamp of the run whose archived manifest has caused an error, or else 0.
func archivedRun(err error) proto.Timestamp {
	if run, ok := errors.AsType[*DamagedRunError](err); ok && errors.Is(err, store.ErrArchived) {
		return run.To
	}
	return 0
}

// isArchived reports whether the manifest of a run is archived.
func (c *Catalog) isArchived(run proto.Timestamp) bool {
	return slices.ContainsFunc(c.Damaged, func(err error) bool { return archivedRun(err) == run })
}

// mayHide reports whether something that cannot be read may refer to an object that a run has stored. An archived manifest is intact,
// and so refers to nothing newer than itself.
func (c *Catalog) mayHide(run proto.Timestamp) bool {
	for _, err := range slices.Backward(c.Damaged) {
		if to := archivedRun(err); to == 0 || to >= run {
			return true
		}
	}
	return false
}

// CheckPruneMarks returns an error if PrunedAfter may be wrong about a moment, because marks of Prune are archived.
func (t *Tenant) CheckPruneMarks(at proto.Timestamp) error {
	m := t.Catalog.pruned
	if at >= m.archivedUntil || slices.ContainsFunc(t.Windows(), func(w Window) bool { return w.First <= at && m.archivedUntil <= w.Last }) {
		return nil
	}
	return m.archived
}
