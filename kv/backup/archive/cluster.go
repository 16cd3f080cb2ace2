package archive

import (
	"context"
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/vipkv/vipkv/kv/backup/store"
)

// usageFolder has one object for each past day with usage. Runs share these objects, and each run stores those that are
// missing, so an expiry by age does no lasting harm.
const usageFolder = "usage/"

// usagePattern matches these objects, and what a killed process leaves of one.
var usagePattern = regexp.MustCompile(`^usage/\.?[0-9a-f]{16}-\d+(-\d+)?$`)

// ClusterRecords is what a run has besides its tenants. Only a node opens the sealed parts (package clusterrecords).
type ClusterRecords struct {
	Run *Run `json:"-"`
	// Sealed has the clients' certificate authority and the operators' credentials.
	Sealed []byte `json:"sealed"`
	// Days has the days since 1970 whose usage is in the objects of Generation, and Usage the sealed pages of the others.
	Generation uint64   `json:"generation,string"`
	Days       []uint32 `json:"days,omitempty"`
	Usage      [][]byte `json:"usage,omitempty"`
	// Open has those of Days that may still change, each with the versions of its pages in openUsageFolder.
	Open map[uint32][]uint64 `json:"open,omitempty"`
	// Partial is true if the run could not read all usage.
	Partial bool `json:"partial,omitempty"`
}

func (f folder) clusterRecords() string { return runsFolder + f.String() + "/CLUSTER" }

func usagePrefix(generation uint64) string { return fmt.Sprintf("%s%016x-", usageFolder, generation) }

func usageName(generation uint64, day uint32) string { return fmt.Sprint(usagePrefix(generation), day) }

func (a *Archive) putJSON(ctx context.Context, name string, content any) error {
	body, err := json.Marshal(content)
	if err != nil {
		return err
	}
	return a.store.Put(ctx, name, withHeader(body))
}

func (a *Archive) getJSON(ctx context.Context, name string, into any) error {
	body, err := a.get(ctx, name)
	if err != nil {
		return err
	}
	if err := json.Unmarshal(body, into); err != nil {
		return a.wrap(name, fmt.Errorf("%w: %w", ErrDamaged, err))
	}
	return nil
}

// StoreClusterRecords adds the records to the run. It must precede Commit.
func (w *Writer) StoreClusterRecords(ctx context.Context, records *ClusterRecords) error {
	records, err := w.archive.guardOpenUsage(ctx, *records)
	if err != nil {
		return err
	}
	w.mu.Lock()
	name := w.run.folder().clusterRecords()
	w.keys, w.run.ClusterRecords = append(w.keys, name), true
	w.mu.Unlock()
	return w.archive.putJSON(ctx, name, records)
}

// copyClusterRecords adds those of another edition of the run, if it has any.
func (w *Writer) copyClusterRecords(ctx context.Context, of *Run) error {
	if !of.ClusterRecords {
		return nil
	}
	records := new(ClusterRecords)
	if err := w.archive.getJSON(ctx, of.folder().clusterRecords(), records); err != nil {
		return err
	}
	return w.StoreClusterRecords(ctx, records)
}

// StoredUsage returns a function that reports whether a day's usage is stored.
func (a *Archive) StoredUsage(ctx context.Context, generation uint64) (func(day uint32) bool, error) {
	names := map[string]bool{}
	for o, err := range a.store.List(ctx, usagePrefix(generation), nil) {
		if err != nil {
			return nil, err
		}
		names[o.Name] = true
	}
	return func(day uint32) bool { return names[usageName(generation, day)] }, nil
}

// StoreUsage stores the sealed pages of a past day.
func (a *Archive) StoreUsage(ctx context.Context, generation uint64, day uint32, pages [][]byte) error {
	if err := a.putJSON(ctx, usageName(generation, day), pages); err != nil {
		return err
	}
	return a.closeUsage(ctx, generation, day)
}

// UnusableRecordsError says that the ClusterRecords of a run are damaged, missing or archived.
type UnusableRecordsError struct {
	Run *Run
	Err error
}

func (e *UnusableRecordsError) Error() string { return e.Err.Error() }
func (e *UnusableRecordsError) Unwrap() error { return e.Err }

// ClusterRecords returns the newest records of each cluster and list of tenants, the newest first. Where those are
// damaged or partial, it also takes earlier ones. damage has an *UnusableRecordsError for each object that it has passed over.
func (c *Catalog) ClusterRecords(ctx context.Context) (found []*ClusterRecords, damage []error, err error) {
	seen, complete := map[string]bool{}, map[string]bool{}
	for _, r := range slices.Backward(c.Runs) {
		job := fmt.Sprint(r.Cluster, r.Only)
		if !r.ClusterRecords || complete[job] {
			continue
		}
		records := &ClusterRecords{Run: r}
		if err := c.archive.getJSON(ctx, r.folder().clusterRecords(), records); unusable(err) {
			damage = append(damage, &UnusableRecordsError{r, err})
		} else if err != nil {
			return nil, nil, err
		} else if !seen[job] || !records.Partial {
			records.Days = slices.DeleteFunc(records.Days, func(day uint32) bool { return day == guardDay })
			found, seen[job], complete[job] = append(found, records), true, !records.Partial
		}
	}
	return found, damage, nil
}

// checkClusterRecords returns the damage of the records and the usage that a restore would read.
func (c *Catalog) checkClusterRecords(ctx context.Context) (problems []error, err error) {
	found, problems, err := c.ClusterRecords(ctx)
	for _, records := range found {
		for _, day := range records.Days {
			if _, err := c.archive.Usage(ctx, records.Generation, day); unusable(err) {
				problems = append(problems, fmt.Errorf("%w; once the object is gone, the next backup stores it again", err))
			} else if err != nil {
				return nil, err
			}
		}
	}
	return problems, err
}

// sweepUsage deletes the usage to which no job's newest run refers: days that the cluster no longer keeps, copies under
// earlier root keys, and the open pages of closed days.
// A run in progress may need recent objects. It reads the runs, so it precedes their deletion.
func (p *pruning) sweepUsage(ctx context.Context) error {
	var old []store.Object
	stored := map[string]bool{}
	for _, folder := range []string{usageFolder, openUsageFolder} {
		for o, err := range p.archive.store.List(ctx, folder, nil) {
			if err != nil {
				return err
			}
			stored[o.Name] = true
			if (usagePattern.MatchString(o.Name) || openUsagePattern.MatchString(o.Name)) && !p.recent(o) {
				old = append(old, o)
			}
		}
	}
	if len(old) == 0 || len(p.Damaged) > 0 {
		return nil
	}
	found, damage, err := p.ClusterRecords(ctx)
	if err != nil || len(damage) > 0 {
		return err
	}
	needed := map[string]bool{}
	for _, records := range found {
		for _, day := range append(records.Days, guardDay) {
			needed[usageName(records.Generation, day)] = true
			needed[openUsagePrefix(records.Generation, day)] = !stored[usageName(records.Generation, day)]
		}
	}
	return p.deleteAll(ctx, slices.DeleteFunc(old, func(o store.Object) bool {
		return needed[o.Name] || needed[strings.TrimRight(o.Name, "0123456789")]
	}))
}
