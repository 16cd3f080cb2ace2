package position

import (
	"testing"

	"github.com/vipkv/vipkv/proto/starts"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

func TestProvenWithoutStarts(t *testing.T) {
	first, forgetful := copyOf(nil, 1, 0, 0), started(copyOf(nil, 1, 0, 0), starts.Forgotten, 0)
	promoted, upgraded := copyOf(first, 1, 64, 250), started(copyOf(first, 1, 64, 250), 128, 300) // the promoted site is ahead
	promoted.Branch, upgraded.Branch = &internalpb.Branch{At: 101}, &internalpb.Branch{At: 101}
	early := started(copyOf(started(copyOf(nil, 1, 0, 0), 128, 100), 1, 64, 250), 128, 250)
	successor, paired, loading := copyOf(first, 3, 0, 200), copyOf(nil, 1, 0, 0), copyOf(first, 2, 0, 200)
	successor.Successions = []*vipkvpb.Succession{{PredecessorDomain: 1, SuccessorDomain: 3, At: 300}}
	promoted.Generation, upgraded.Generation, paired.Generation, loading.HistoryFrom = 3, 3, 2, 600
	imported, elsewhere, undone, standby := copyOf(first, 4, 0, 400), copyOf(first, 3, 0, 100), copyOf(nil, 1, 0, 0), copyOf(nil, 1, 0, 0)
	imported.Origin, elsewhere.Successions, elsewhere.Generation, standby.Generation = &vipkvpb.TenantOrigin{At: 150}, successor.Successions, 3, 1
	undone.Successions = []*vipkvpb.Succession{{PredecessorDomain: 3, SuccessorDomain: 1, At: 400}}
	second := copyOf(started(copyOf(first, 2, 0, 200), 128, 300), 5, 0, 600)
	second.HistoryFrom = 700
	for name, c := range map[string]struct {
		erased, kept    *internalpb.TenantRecord
		want, inCluster uint64
	}{
		"the same tenant":                     {promoted, promoted, 500, 500},
		"a later copy":                        {first, copyOf(first, 2, 0, 900), 500, 500},
		"an earlier copy":                     {first, copyOf(first, 2, 0, 200), 201, 500},
		"one that was loaded later":           {first, loading, 201, 201},
		"one of a tenant that has switched":   {paired, copyOf(first, 2, 0, 200), 201, 201},
		"the predecessor":                     {successor, first, 301, 500},
		"the source of a copy without eras":   {copyOf(nil, 2, 0, 200), first, 201, 500},
		"an unrelated tenant":                 {first, copyOf(nil, 5, 0, 0), beforeAll, 500},
		"one of a tenant with a standby":      {standby, copyOf(first, 2, 0, 200), 201, 500},
		"the source of an import":             {imported, copyOf(first, 2, 0, 900), 151, 151},
		"the predecessor at the other site":   {elsewhere, copyOf(first, 2, 0, 900), 101, 101},
		"a successor that was replaced again": {undone, successor, 401, 500},
		"a copy of an upgraded copy":          {started(copyOf(nil, 1, 0, 0), 128, 300), second, 500, 500},
		"lost writes":                         {promoted, copyOf(first, 2, 0, 900), 101, 101},
		"lost writes from before the upgrade": {upgraded, copyOf(first, 2, 0, 900), 101, 101},
		"lost writes of a forgotten start":    {upgraded, copyOf(forgetful, 2, 0, 900), 101, 101},
		"an erasure of a forgotten start":     {forgetful, upgraded, 251, 251},
		"a site that was upgraded first":      {early, copyOf(first, 2, 0, 900), 101, 101},
		"a copy of the promoted tenant":       {copyOf(promoted, 3, 0, 400), copyOf(first, 2, 0, 900), beforeAll, beforeAll},
	} {
		if got, inCluster := Proven(c.kept, c.erased, 500), ProvenInCluster(c.kept, c.erased, 500); got != c.want || inCluster != c.inCluster {
			t.Errorf("%s: got %d and %d, want %d and %d", name, got, inCluster, c.want, c.inCluster)
		}
	}
}
