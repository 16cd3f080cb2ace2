package archive

import (
	"context"
	"fmt"
	"hash/fnv"
	"path"
	"time"

	"github.com/vipkv/vipkv/kv/backup/store"
	"github.com/vipkv/vipkv/proto"
)

// A restore needs the runs before its chain only to find the tenant's namesakes in other clusters. Most archives have just
// one cluster. The index records that once in each period, in the name of an empty object. Deleting runs cannot falsify it.

const (
	// censusPrefix sorts after all segments, so each list of the index has these objects.
	censusPrefix = indexFolder + "clusters."
	// censusDelay leaves time for slow runs, and for those of a cluster whose clocks are behind.
	censusDelay = 24 * time.Hour
	// severalClusters also stands for the cluster of a damaged manifest.
	severalClusters = 1
)

// clusterCensus says who has made the runs before the start of a period. The zero value covers no run.
type clusterCensus struct {
	before  proto.Timestamp
	cluster uint64 // the clusterHash of all these runs, or severalClusters
}

func clusterHash(cluster string) uint64 {
	h := fnv.New64a()
	_, _ = h.Write([]byte(cluster)) // a hash does not fail
	return h.Sum64()
}

func (c clusterCensus) name() string {
	return fmt.Sprintf("%s%016x.%016x", censusPrefix, uint64(c.before), c.cluster)
}

// parseCensusName is the inverse of clusterCensus.name.
func parseCensusName(name string) (c clusterCensus, ok bool) {
	_, err := fmt.Sscanf(name, censusPrefix+"%16x.%16x", &c.before, &c.cluster)
	return c, err == nil && c.name() == name
}

// newestCensus returns the zero value if none of the objects is a census.
func newestCensus(objects []store.Object) (newest clusterCensus) {
	for _, o := range objects {
		if c, ok := parseCensusName(o.Name); ok && c.before > newest.before {
			newest = c
		} else if ok && c.before == newest.before {
			newest.add(c.cluster)
		}
	}
	return newest
}

func (c *clusterCensus) add(cluster uint64) {
	if c.cluster != 0 && c.cluster != cluster {
		cluster = severalClusters
	}
	c.cluster = cluster
}

func (c *clusterCensus) visitSegment(_ context.Context, s *segment) error {
	for _, r := range s.runs {
		c.add(clusterHash(r.Cluster))
	}
	return nil
}

func (c *clusterCensus) visitManifest(_ context.Context, r readRun) error {
	if r.err != nil {
		c.add(severalClusters)
	} else {
		c.add(clusterHash(r.m.Cluster))
	}
	return nil
}

// dueCensus returns the end of the census that the listed runs should have, or 0 if they are too few or too young.
func (x *index) dueCensus() proto.Timestamp {
	if runs := len(x.listing.runs); runs >= indexFrom {
		if due := periodStart(proto.MakeTimestamp(max(x.to(runs-1).Physical()-censusDelay.Milliseconds(), 0), 0)); due > x.to(0) {
			return due
		}
	}
	return 0
}

// storeCensus stores and returns the census that is due. c must cover the runs that are not listed.
func (x *index) storeCensus(ctx context.Context, c clusterCensus) (clusterCensus, error) {
	c.before = x.dueCensus()
	if c.before == 0 {
		return c, nil
	}
	last, _ := searchRuns(x.listing.runs, c.before) // a period's segment ends with the first run of the next
	if err := x.walk(ctx, 0, last, &c); err != nil {
		return c, err
	}
	return c, x.archive.putOnce(ctx, c.name(), withHeader(nil))
}

// advanceCensus is storeCensus for a job. If runs lie between the last census and the listing, it leaves the work to Index.
func (x *index) advanceCensus(ctx context.Context) error {
	c := newestCensus(x.objects)
	if c.before >= x.dueCensus() {
		return nil
	}
	if c.before < x.listing.from {
		for o, err := range x.archive.objectsFrom(ctx, runsFolder, c.before, isRun) {
			if f, ok := parseFolder(path.Base(path.Dir(o.Name))); err != nil || ok && f.to < x.listing.from {
				return err
			}
		}
	}
	_, err := x.storeCensus(ctx, c)
	if err == nil && c.before != 0 {
		_ = x.archive.store.Delete(ctx, c.name()) // if the job may not delete, Index does it
	}
	return err
}
