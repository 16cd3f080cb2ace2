package position

import (
	"slices"
	"testing"

	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// copyOf returns a tenant that continues another, which may be nil, with a new era.
func copyOf(source *internalpb.TenantRecord, domain, branch, after uint64) *internalpb.TenantRecord {
	return &internalpb.TenantRecord{Keys: &internalpb.TenantKeys{DomainId: domain},
		Eras: append(slices.Clone(source.GetEras()), &vipkvpb.Era{Domain: domain, Branch: branch, After: after})}
}

// started gives the newest era its first start.
func started(record *internalpb.TenantRecord, id, after uint64) *internalpb.TenantRecord {
	record.Eras[len(record.Eras)-1].Starts = []*vipkvpb.ClusterStart{{Id: id, After: after}}
	return record
}

func TestBefore(t *testing.T) {
	copyOf := func(source *internalpb.TenantRecord, domain, branch, after uint64) *internalpb.TenantRecord {
		return started(copyOf(source, domain, branch, after), 1024, after)
	}
	first := copyOf(nil, 1, 0, 0)
	promoted, restored, successor, imported := copyOf(first, 1, 64, 100), copyOf(first, 2, 0, 200), copyOf(first, 3, 0, 200), copyOf(first, 4, 0, 400)
	successor.Successions = []*vipkvpb.Succession{{PredecessorDomain: 1, SuccessorDomain: 3, At: 300}}
	imported.Eras[1].CopiedAt = 150
	for name, c := range map[string]struct {
		erased, replayed *internalpb.TenantRecord
		want             uint64
	}{
		"the same tenant":            {promoted, promoted, 500},
		"a later copy":               {first, copyOf(first, 5, 0, 900), 500},
		"a promoted standby":         {first, promoted, 101},
		"a later copy of that":       {first, copyOf(promoted, 5, 0, 900), 101},
		"another copy of the source": {restored, promoted, 101},
		"the source of a move":       {restored, first, 201},
		"the source of an import":    {imported, first, 151},
		"that of its clone":          {copyOf(imported, 5, 0, 450), first, 151},
		"the predecessor":            {successor, first, 301},
		"an unrelated tenant":        {first, copyOf(nil, 5, 0, 0), beforeAll},
		"a copy without eras":        {first, copyOf(nil, 5, 0, 50), beforeAll},
	} {
		p, err := Parse("ada", Of(c.erased, 500).Format("ada"))
		if err != nil {
			t.Fatal(err)
		}
		if got := p.Before(c.replayed, 500); got != c.want {
			t.Errorf("%s: got %d, want %d", name, got, c.want)
		}
	}
}

func TestTheDateBoundsAnUnrecordedPeriod(t *testing.T) {
	first := copyOf(nil, 1, 0, 0)
	p := Of(first, 500)
	got := []uint64{p.Before(copyOf(first, 2, 0, 900), 700), p.Before(copyOf(first, 2, 0, 400), 300), p.Before(copyOf(first, 1, 64, 600), 300)}
	if want := []uint64{500, 300, 300}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestAPromotionWithoutStartsProvesOnlyWhatItHasReceived(t *testing.T) {
	first := copyOf(nil, 1, 0, 0)
	promoted := copyOf(first, 1, 64, 400)
	promoted.Branch = &internalpb.Branch{At: 101}
	if got := Of(promoted, 500).Before(copyOf(first, 2, 0, 300), 500); got != 101 {
		t.Errorf("got %d", got)
	}
}

// The clocks were ahead at the upgrade and at the erasure. What the image writes afterwards has lower timestamps than both.
func TestImagesFromBeforeTheUpgradeProveNothing(t *testing.T) {
	old, upgraded, image := copyOf(nil, 1, 0, 0), started(copyOf(nil, 1, 0, 0), 64, 400), started(copyOf(nil, 1, 0, 0), 128, 200)
	for name, c := range map[string]struct {
		replayed *internalpb.TenantRecord
		want     uint64
	}{
		"the image":                      {old, beforeAll},
		"the image after its upgrade":    {image, beforeAll},
		"a copy of that":                 {copyOf(image, 2, 0, 300), beforeAll},
		"an old backup":                  {started(copyOf(old, 2, 0, 100), 64, 400), 101},
		"an old moment of a newer chain": {copyOf(upgraded, 2, 0, 100), 101},
	} {
		for _, erased := range []*internalpb.TenantRecord{old, upgraded} {
			if got := Of(erased, 500).Before(c.replayed, 500); got != c.want {
				t.Errorf("%s: got %d, want %d", name, got, c.want)
			}
		}
	}
}

// Lists keep positions for years.
func TestTextStaysTheSame(t *testing.T) {
	record := copyOf(nil, 1, 0, 0)
	record.Eras[0].Starts = []*vipkvpb.ClusterStart{{Id: 64, After: 100}}
	if got := Of(record, 500).Format("ada"); got != "p1AAAAAAAAAEEAAAAAAAAB9AAAAAAAAAABAAAAAAAAAGULC0Nc" {
		t.Error(got)
	}
}

func FuzzParse(f *testing.F) {
	f.Add(Position{{1, 0}, {2, 3}}.Format("ada"))
	f.Add(Position{}.Format("ada"))
	f.Fuzz(func(t *testing.T, text string) {
		p, err := Parse("ada", text)
		if err != nil {
			return
		}
		if _, err := Parse("bob", text); err == nil || p.Before(copyOf(nil, 1, 0, 0), 0) < beforeAll {
			t.Errorf("%v passes for another user, or stands for the present", p)
		}
	})
}
