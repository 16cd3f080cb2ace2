package archive

import (
	"testing"
	"time"

	"github.com/vipkv/vipkv/kv/backup/frame"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

func TestRestoreSkipsOldRunsUnlessAnotherClusterHasOne(t *testing.T) {
	for _, cluster := range []string{"cluster", "drill"} {
		for _, byOlderJob := range []int{1, 30} {
			ctx, g := t.Context(), newGenerator(t, 2, 10, 24*time.Hour)
			a, name := New(g.store), g.last[0].Name
			w, namesake := a.NewWriter(cluster, g.at(-1)), &Part{Name: name, ID: 9, Domain: 9}
			must(t, w.Add(ctx, namesake, &vipkvpb.BackupFrame{Section: frame.Description, Sealed: make([]byte, 64)}))
			_, _, err := w.Commit(ctx, []*Part{namesake}, nil, nil)
			must(t, err)
			for g.runs < byOlderJob {
				g.commit(a)
			}
			for g.runs < 60 {
				g.run(a)
			}
			for _, indexed := range []bool{byOlderJob == 1, true} {
				c, err := a.CatalogFor(ctx, "", name, 0)
				must(t, err)
				found, _, err := c.Find(ctx, name, 0)
				must(t, err)
				refs := map[KeysRef]bool{}
				for _, use := range found.keys {
					refs[use.ref] = true
				}
				skipped, shared := c.listing.from != 0, len(c.Namesakes(found.Summary)) > 0
				if shared != (cluster == "drill") || skipped != (indexed && !shared) || len(refs) != 6 {
					t.Errorf("%s, indexed %t: skipped %t, a namesake %t, the keys of %d chains", cluster, indexed, skipped, shared, len(refs))
				}
				_, err = a.Index(ctx, IndexOptions{})
				must(t, err)
			}
		}
	}
}

func FuzzCensusName(f *testing.F) {
	f.Add(clusterCensus{day(100), severalClusters}.name())
	f.Fuzz(func(t *testing.T, name string) {
		_, isCensus := parseCensusName(name)
		if _, isSegment := parseSegmentName(name); isCensus && (isSegment || temporarySegmentPattern.MatchString(name)) {
			t.Errorf("%q has two meanings", name)
		}
	})
}
