package archive

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/vipkv/vipkv/kv/backup/store"
	"github.com/vipkv/vipkv/proto"
)

// Hidden is a tenant that only archived runs can have.
type Hidden struct {
	Domain uint64
	Err    error // names the first of these runs, and wraps store.ErrArchived
}

// HiddenAt returns the hidden tenants, which the list of the objects with keys shows. Unless withDeleted is true, it leaves out
// those that a cluster no longer had at a moment. at may be 0 for the newest moment, and cluster empty for all clusters.
func (c *Catalog) HiddenAt(ctx context.Context, cluster string, at proto.Timestamp, withDeleted bool) (hidden []Hidden, err error) {
	archived := slices.DeleteFunc(slices.Clone(c.Damaged), func(err error) bool { return archivedRun(err) == 0 })
	if len(archived) == 0 {
		return nil, nil
	}
	stored := map[uint64]Window{} // by domain, the first and the last run that has stored keys
	for o, err := range c.archive.store.List(ctx, keysFolder, nil) {
		if err != nil {
			return nil, err
		}
		if domain, ref, ok := parseKeysName(o.Name); ok && !isGuard(o) && c.byDomain[domain] == nil && !c.forgotten[domain] {
			if w, seen := stored[domain]; seen {
				stored[domain] = Window{min(w.First, ref.run), max(w.Last, ref.run)}
			} else {
				stored[domain] = Window{ref.run, ref.run}
			}
		}
	}
	census, err := c.archive.listCensus(ctx)
	if err != nil {
		return nil, err
	}
	if at == 0 {
		at = forever
	}
	for _, domain := range slices.Sorted(maps.Keys(stored)) {
		runs, marked := stored[domain], c.pruned.deleted[domain]
		lacks := func(r *Run) bool { // an archived run does not tell its cluster, but the census may
			speaks := r.Cluster == cluster || runs.Last < census.before && clusterHash(r.Cluster) == census.cluster
			return speaks && runs.Last < r.To && r.To <= at && len(r.Only) == 0 && r.Edition == 0 && !r.omits(domain)
		}
		first := slices.IndexFunc(archived, func(err error) bool { return archivedRun(err) >= runs.First })
		if first >= 0 && (withDeleted || (marked <= runs.Last || marked > at) && !slices.ContainsFunc(c.Runs, lacks)) {
			hidden = append(hidden, Hidden{domain, fmt.Errorf("only archived runs can have the tenant with the domain id %s: %w",
				DomainText(domain), archived[first])})
		}
	}
	return hidden, nil
}

// listCensus returns the newest census, or the zero value if there is none or the index may not be listed (I6).
func (a *Archive) listCensus(ctx context.Context) (clusterCensus, error) {
	var objects []store.Object
	for o, err := range a.store.List(ctx, censusPrefix, nil) {
		if denied(err) {
			return clusterCensus{}, nil
		} else if err != nil {
			return clusterCensus{}, err
		}
		objects = append(objects, o)
	}
	return newestCensus(objects), nil
}
