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

func TestBefore(t *testing.T) {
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
	got := []uint64{p.Before(first, 300), p.Before(first, 700), p.Before(copyOf(first, 2, 0, 400), 300), p.Before(copyOf(first, 1, 64, 600), 300)}
	if want := []uint64{300, 500, 300, 300}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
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
