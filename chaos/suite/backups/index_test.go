package backups_test

import (
	"testing"

	"github.com/vipkv/vipkv/kv/backup/store"
)

func TestIndexOfADirectory(t *testing.T) {
	if testing.Short() {
		t.Skip("needs a build of vipkv")
	}
	to := "dir:" + t.TempDir()
	objects, err := store.Open(t.Context(), to, store.Options{})
	must(t, err)
	c := newCluster(t, 1)
	c.fill(0, 2, 1, 100)
	c.checkIndex(to, objects, "2 keys")
}

// checkIndex damages, rebuilds and prunes the index of a new destination. restored is what a restore of acme prints.
func (c *cluster) checkIndex(to string, objects store.Store, restored string) {
	ctx, t := c.t.Context(), c.t
	segments := func() (names []string) {
		for o, err := range objects.List(ctx, "index/", nil) {
			must(t, err)
			names = append(names, o.Name)
		}
		return names
	}
	c.expect(3, "no backup", "backup", "index", "--from", to)
	for range 10 {
		c.backUp(to, "--full-after", "3")
	}
	c.expect(0, "indexed 10 runs: stored 0 objects, deleted 0", "backup", "index", "--from", to)
	list, _ := c.expect(0, "acme", "backup", "list", "--from", to)
	c.expect(0, restored, "restore", "--credential=@"+c.AdminFile, "--from", to, "--tenant", "acme", "--as", "indexed")

	for _, name := range segments() {
		must(t, objects.Put(ctx, name, []byte("damaged")))
	}
	c.expect(0, list, "backup", "list", "--from", to)
	c.expect(0, restored, "restore", "--credential=@"+c.AdminFile, "--from", to, "--tenant", "acme", "--as", "unindexed")
	c.expect(9, "--rebuild", "backup", "verify", "--from", to)
	c.expect(0, `"runs":10`, "backup", "index", "--from", to, "--rebuild", "--json")
	c.expect(0, "ok", "backup", "verify", "--from", to)

	c.backUp(to, "--full")
	c.expect(0, "deleted 10 runs", "backup", "prune", "--from", to, "--keep", "0")
	if left := segments(); len(left) > 1 {
		t.Errorf("the index of one run has %v", left)
	}
}
