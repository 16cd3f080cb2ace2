package lifecycle

import (
	"time"

	"github.com/vipkv/vipkv/kv/backup/archive"
	"github.com/vipkv/vipkv/proto"
)

// overview returns what `backup list` shows. The index must agree with the manifests, also after `backup index`.
func (s *sequence) overview(d *destination) *archive.Catalog {
	whole := s.catalog(d)
	if len(whole.Runs)%3 == 0 {
		_, err := d.archive.Index(s.ctx, archive.IndexOptions{Now: time.Now(), Rebuild: true})
		s.must(err)
	}
	problems, err := whole.CheckIndex(s.ctx)
	if s.must(err); len(problems) > 0 {
		s.failf("the index of %s: %v", d.name, problems)
	}
	c, err := d.archive.Overview(s.ctx)
	s.must(err)
	return c
}

// catalogFor returns the catalog that `restore --tenant` reads.
func (s *sequence) catalogFor(d *destination, name string, at uint64) *archive.Catalog {
	c, err := d.archive.CatalogFor(s.ctx, "", name, proto.Timestamp(at))
	if s.must(err); len(c.Damaged) > 0 {
		s.failf("%s is damaged: %v", d.name, c.Damaged)
	}
	return c
}
