package archive

import (
	"flag"
	"os"
	"testing"
)

// The sample has all three kinds of prune's marks. Only they still show that "app" has moved to another cluster, and that
// "deleted" was deleted.
func TestSampleOfPruneMarks(t *testing.T) {
	const sample = "testdata/pruned-6"
	if flag.Lookup("sample").Value.String() == "true" {
		must(t, os.MkdirAll(sample, 0o700))
		f := openFixture(t, sample)
		f.run(1, map[string]int64{"app": 0})
		f.cluster, f.adjust = "new", f.restoredAs("app", day(2))
		f.run(3, map[string]int64{"copy": 0, "deleted": 0, "other": 0})
		f.run(4, map[string]int64{"other": 0})
		f.cluster = "recovered"
		f.run(5, map[string]int64{"other": 0})
		f.forgetAndPrune(0, "copy")
	}
	dir := t.TempDir()
	must(t, os.CopyFS(dir, os.DirFS(sample)))
	f := openFixture(t, dir)
	for range 2 { // the second time with the marks that this build has stored
		must(t, f.problems(f.keyfile))
		marks, damaged, err := f.readPruneMarks(t.Context())
		tenants := f.catalog().Tenants
		if err != nil || len(damaged) > 0 || len(marks.floors) == 0 || len(marks.deleted) == 0 || len(marks.remnants) != 1 || len(tenants) != 3 {
			t.Fatalf("%d tenants, and the marks %+v: %v, %v", len(tenants), marks, damaged, err)
		}
		for _, s := range tenants {
			if s.Gone != (s.Name != "other") {
				t.Errorf("tenant %s is gone: %t", s.Name, s.Gone)
			}
		}
		f.prune(0)
	}
}
