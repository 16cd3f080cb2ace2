package restore

import (
	"context"
	"slices"

	"github.com/vipkv/vipkv/kv/backup/archive"
	"github.com/vipkv/vipkv/proto"
)

// Skipped is a tenant of an archive that did not exist at a moment.
type Skipped struct{ Name, Reason string }

// NamesAt returns the names under which a restore of a whole archive makes tenants: those at a moment, or the newest
// ones if at is 0. A tenant that existed at the moment is among them even if the archive lacks that moment of it.
func NamesAt(ctx context.Context, b Backup, catalog *archive.Catalog, at proto.Timestamp) (names []string, skipped []Skipped) {
	for _, s := range catalog.Tenants {
		windows := s.Windows()
		switch {
		case s.Forgotten:
		case at == 0:
			names = append(names, s.Name)
		case s.Gone && s.Newest() < at:
			skipped = append(skipped, Skipped{s.Name, "it was deleted after its last backup, at " + archive.Clock(s.Newest())})
		case len(windows) > 0 && windows[0].First > at && createdAfter(ctx, b, catalog, s, at):
			skipped = append(skipped, Skipped{s.Name, "it was created after the moment"})
		default:
			names = append(names, s.NameAt(at))
		}
	}
	slices.Sort(names)
	return slices.Compact(names), slices.DeleteFunc(skipped, func(s Skipped) bool { // another tenant had its name
		_, found := slices.BinarySearch(names, s.Name)
		return found
	})
}

// createdAfter reports whether a tenant's first backup shows that it was created, or its restore ended, after a moment.
func createdAfter(ctx context.Context, b Backup, catalog *archive.Catalog, s *archive.Summary, at proto.Timestamp) bool {
	t, err := catalog.Load(ctx, s)
	if err != nil || len(t.Chains) == 0 {
		return false
	}
	source := &Source{}
	defer source.Close()
	r, err := openReader(ctx, b, t, source)
	if err != nil {
		return false
	}
	d, err := r.describe(ctx, t.Chains[0][0])
	return err == nil && (d.Record.GetCreatedMs() > at.Physical() || d.Record.GetOrigin() != nil && d.Record.HistoryFrom > uint64(at))
}
