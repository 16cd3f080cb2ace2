package position

import (
	"slices"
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
		if got, inCluster := Proven(c.kept, c.erased, 500), ProvenInCluster(c.kept, c.erased, nil, 500, 0); got != c.want || inCluster != c.inCluster {
			t.Errorf("%s: got %d and %d, want %d and %d", name, got, inCluster, c.want, c.inCluster)
		}
	}
}

// The source goes on serving with clocks that are behind. So what it dates after 100 may be newer than the erasure.
func TestAnErasureStopsWhereItsCopyHasParted(t *testing.T) {
	old, upgraded := copyOf(nil, 1, 0, 0), started(copyOf(nil, 1, 0, 0), 256, 50)
	branched := func(record *internalpb.TenantRecord) *internalpb.TenantRecord {
		record.Branch = &internalpb.Branch{At: 101}
		return record
	}
	copied := func(source *internalpb.TenantRecord, ancestors ...uint64) *internalpb.TenantRecord {
		record := copyOf(source, 5, 0, 450)
		record.Origin = &vipkvpb.TenantOrigin{At: 450, DomainIds: ancestors}
		return record
	}
	imported := started(copyOf(old, 4, 0, 400), 128, 400)
	imported.Eras[1].CopiedAt = 100
	for name, c := range map[string]struct {
		erased, source   *internalpb.TenantRecord
		proven, replayed uint64
	}{
		"promoted, then recovered":         {branched(copyOf(copyOf(old, 1, 64, 250), 1, 32, 400)), old, 101, 101},
		"promoted before its own upgrade":  {branched(copyOf(upgraded, 1, 64, 250)), upgraded, 51, 101},
		"promoted, then upgraded":          {branched(started(copyOf(upgraded, 1, 64, 250), 128, 300)), upgraded, 101, 101},
		"a clone of an old import":         {copied(copyOf(old, 4, 0, 400), 4), old, beforeAll, beforeAll},
		"an import of an old import":       {copied(copyOf(old, 4, 0, 400)), old, beforeAll, beforeAll},
		"a clone of an import with starts": {copied(imported, 4), old, 101, 101},
		"a clone of an old clone":          {copied(copyOf(old, 4, 0, 100), 4, 1), old, 101, 101},
	} {
		kept := copyOf(c.source, 2, 0, 900)
		if proven, replayed := Proven(kept, c.erased, 500), Of(c.erased, 500).Before(kept, 500); proven != c.proven || replayed != c.replayed {
			t.Errorf("%s: got %d and %d, want %d and %d", name, proven, replayed, c.proven, c.replayed)
		}
	}
}

func TestAPromotionWithoutAnEraSparesTheLostWrites(t *testing.T) {
	promoted, lost := started(copyOf(nil, 1, 0, 0), 128, 800), started(copyOf(copyOf(nil, 1, 0, 0), 2, 0, 600), 128, 800)
	promoted.Generation, lost.HistoryFrom = 4, 700
	for at, want := range map[uint64]uint64{50: 50, 500: 101, 750: 101, 900: 900} {
		if got := ProvenInCluster(lost, promoted, nil, at, 100); got != want {
			t.Errorf("an erasure at %d reaches %d, want %d", at, got, want)
		}
	}
}

// The tenant has come back from the site west, whose last timestamp is 400. An earlier copy has stayed in east, and erases at 500.
func TestAnErasureFollowsThePeersWritesOnlyAfterAnOpening(t *testing.T) {
	const east, restarted, west = 128, 256, 512
	with := func(record *internalpb.TenantRecord, list ...uint64) *internalpb.TenantRecord {
		era := record.Eras[len(record.Eras)-1]
		for pair := range slices.Chunk(list, 2) {
			era.Starts = append(era.Starts, &vipkvpb.ClusterStart{Id: pair[0], After: pair[1]})
		}
		return record
	}
	bank := func(list ...uint64) *internalpb.TenantRecord { return with(copyOf(nil, 1, 0, 0), list...) }
	laterCopy := func(source *internalpb.TenantRecord) *internalpb.TenantRecord {
		record := with(copyOf(source, 3, 0, 800), east, 800)
		record.HistoryFrom = 900
		return record
	}
	back := bank(east, 10, west, 200, east, 400)
	promoted := func(at uint64) *internalpb.TenantRecord { return with(copyOf(back, 1, 64, at), east, at) }
	early := with(copyOf(bank(east, 10), 2, 0, 100), east, 100)
	earlyRestarted := with(copyOf(bank(east, 10), 2, 0, 100), east, 100, restarted, 450)
	imported := with(copyOf(bank(east, 10), 2, 0, 420), east, 420)
	imported.Eras[1].CopiedAt = 100
	undone := with(copyOf(bank(east, 10), 2, 0, 100), east, 100)
	undone.Successions = []*vipkvpb.Succession{{PredecessorDomain: 1, SuccessorDomain: 2, At: 700}}
	away := bank(east, 10, starts.Forgotten, 200, west, 210, starts.Forgotten, 400, restarted, 450)
	importedLate := with(copyOf(bank(east, 10), 2, 0, 420), restarted, 420)
	importedLate.Eras[1].CopiedAt = 100
	forgetful := bank(starts.Forgotten, 10, restarted, 450)
	forgetful.Generation = 2
	restored := func(domain, at uint64) *internalpb.TenantRecord {
		record := with(copyOf(bank(west, 10), domain, 0, at), east, at, restarted, 300)
		record.HistoryFrom, record.CreatedMs = 350, 1
		return record
	}
	for name, c := range map[string]struct {
		erased, kept *internalpb.TenantRecord
		want         uint64
	}{
		"a switch before the erasure":      {early, bank(east, 10, west, 200, starts.Forgotten, 400, east, 450), 500},
		"a switch after it":                {early, bank(east, 10, west, 200, starts.Forgotten, 400, east, 600), 201},
		"a switch by 0.7.0":                {early, back, 201},
		"that, and a restart":              {earlyRestarted, bank(east, 10, west, 200, east, 400, restarted, 450), 201},
		"that, from a site without starts": {early, bank(east, 400), 101},
		"that, and a later copy":           {early, laterCopy(back), 201},
		"that, and an import":              {imported, back, 201},
		"that, and a copy of its result":   {with(copyOf(back, 2, 0, 450), east, 450), back, 500},
		"only a restart":                   {earlyRestarted, bank(east, 10, restarted, 450), 500},
		"an undone replacement":            {undone, promoted(600), 201},
		"a switch at the limit of starts":  {early, bank(starts.Forgotten, 10, east, 400), 101},
		"a restart at that limit":          {earlyRestarted, bank(starts.Forgotten, 10, restarted, 450), 500},
		"a forgotten switch before it":     {earlyRestarted, forgetful, 101},
		"a later copy, which cannot tell":  {earlyRestarted, laterCopy(forgetful), 101},
		"a restart before a restore":       {restored(2, 50), restored(3, 100), 500},
		"a promotion after the erasure":    {early, promoted(600), 201},
		"a promotion before it":            {early, promoted(450), 500},
		"a later copy of that":             {early, laterCopy(promoted(450)), 500},
	} {
		if got := Proven(c.kept, c.erased, 500); got != c.want {
			t.Errorf("%s: got %d, want %d", name, got, c.want)
		}
	}
	cluster := starts.List{{Id: east, After: 10}, {Id: restarted, After: 300}}
	if got := proven(with(copyOf(bank(east, 10), 2, 0, 100), east, 100, restarted, 300), away, 500, cluster); got != 500 {
		t.Errorf("a restart while the erasing copy was at the other site: got %d", got)
	}
	if got := proven(laterCopy(bank(east, 10, restarted, 300)), importedLate, 500, cluster); got != 500 {
		t.Errorf("a restart between an export and its import: got %d", got)
	}
}
