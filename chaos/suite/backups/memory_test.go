package backups_test

import (
	"fmt"
	"syscall"
	"testing"

	"golang.org/x/sync/errgroup"

	"github.com/vipkv/vipkv/encryption"
	"github.com/vipkv/vipkv/kv/backup/archive"
	"github.com/vipkv/vipkv/kv/backup/frame"
	"github.com/vipkv/vipkv/kv/backup/store"
	"github.com/vipkv/vipkv/proto"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// TestMemory prints the figures of `make bench CASE=backup-memory`. The tenants and each full run are real, and the incremental
// runs are generated. On Linux a command's peak is at least that of this test when it starts the command.
func TestMemory(t *testing.T) {
	const limitMiB = 256
	tenants := flagValue[int]("tenants")
	if tenants == 0 {
		t.Skip("needs -tenants")
	}
	c, to := newCluster(t, 1), "dir:"+t.TempDir()
	admin := "--credential=@" + c.AdminFile
	var g errgroup.Group
	g.SetLimit(8)
	for i := 1; i < tenants; i++ {
		g.Go(func() error {
			_, _, err := c.admin.CreateTenant(t.Context(), fmt.Sprintf("tenant-%06d", i))
			return err
		})
	}
	must(t, g.Wait())
	c.fill(0, 100, 1, 100)
	c.backUp(to)
	for _, runs := range []int{10, 100} {
		c.generateRuns(to, runs-1)
		for _, command := range []struct {
			name, prints string
			args         []string
		}{
			{"list", "acme", []string{"backup", "list", "--from", to}},
			{"restore", "100 keys", []string{"restore", admin, "--from", to, "--tenant", "acme", "--as", fmt.Sprint("restored-", runs)}},
			{"run", "backed up", []string{"backup", "run", "--to", to, "--full"}},
			{"prune", fmt.Sprintf("deleted %d runs", runs), []string{"backup", "prune", "--from", to, "--keep", "0"}},
		} {
			_, state := c.expect(0, command.prints, command.args...)
			peak := state.SysUsage().(*syscall.Rusage).Maxrss >> 10
			t.Logf("%d tenants, %3d runs, %s: %d MiB, %.1f s of CPU", tenants, runs, command.name, peak,
				(state.UserTime() + state.SystemTime()).Seconds())
			if peak >= limitMiB {
				t.Errorf("that is not below %d MiB", limitMiB)
			}
		}
	}
}

// generateRuns continues each tenant's newest chain with runs without rows. Only those of acme can be decrypted.
func (c *cluster) generateRuns(destination string, runs int) {
	ctx, t := c.t.Context(), c.t
	s, err := store.Open(ctx, destination, store.Options{})
	must(t, err)
	a := archive.New(s)
	catalog, err := a.Catalog(ctx)
	must(t, err)
	last, oldest := catalog.Runs[len(catalog.Runs)-1], map[uint64]proto.Timestamp{}
	for _, tenant := range catalog.Tenants {
		oldest[tenant.Domain] = last.To
	}
	tips, err := a.Tips(ctx, last.Cluster, oldest, nil)
	must(t, err)
	d, acme, _ := c.newestRows(destination)
	for from := last.To; from < last.To+proto.Timestamp(runs); from++ {
		w, sealed := a.NewWriter(last.Cluster, from+1), c.emptyDescription(a, d, acme, from)
		var parts []*archive.Part
		for _, tip := range tips {
			part := *tip.Part
			part.From, part.Rows, part.Frames = from, 0, nil
			must(t, w.Add(ctx, &part, &vipkvpb.BackupFrame{Section: frame.Description, Sealed: sealed}))
			parts = append(parts, &part)
		}
		_, _, err := w.Commit(ctx, parts, nil, nil)
		must(t, err)
	}
}

// emptyDescription returns the description of a part, sealed for a run without rows that follows a timestamp.
func (c *cluster) emptyDescription(a *archive.Archive, d *encryption.Domain, of *archive.Part, from proto.Timestamp) []byte {
	sealed, err := a.Frame(c.t.Context(), of, of.Section(frame.Description)[0])
	must(c.t, err)
	description, err := frame.OpenDescription(d, of.From, of.To, sealed)
	must(c.t, err)
	clear(description.Frames)
	sealed, err = frame.SealDescription(d, from, from+1, description)
	must(c.t, err)
	return sealed
}
