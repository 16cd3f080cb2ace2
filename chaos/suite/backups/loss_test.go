package backups_test

import (
	"fmt"
	"path/filepath"
	"regexp"
	"testing"
)

// The commands of "After the loss of a cluster" and "Retire the backups of a lost cluster".
func TestALostClustersBackupsAreRestoredAndRetired(t *testing.T) {
	if testing.Short() {
		t.Skip("needs a build of vipkv and two clusters")
	}
	lost, next, ctx, to := newCluster(t, 1), newCluster(t, 1), t.Context(), "dir:"+t.TempDir()
	for _, name := range []string{"shop", "leaver"} {
		must(t, second(lost.Tenant(ctx, name)))
	}
	lost.backUp(to)
	must(t, second(lost.admin.DeleteTenant(ctx, "leaver")))
	lost.backUp(to)

	all := []string{"restore", "--all", "--from", to, "--credential=@" + next.AdminFile, "--source-keyfile", lost.Keyfile(),
		"--credentials-out", filepath.Join(t.TempDir(), "tenants.json")}
	next.expect(2, "cannot be combined", append(all, "--resume", "--at", "-1s")...)
	next.expect(4, "tenant leaver is skipped", all...) // both clusters have a tenant acme
	lost.backUp(to)
	next.expect(4, "an earlier restore has made tenant shop", all...)
	next.expect(4, "tenant shop keeps the time of the earlier attempt", append(all, "--resume", "--include-deleted")...)
	next.backUp(to)

	one := []string{"restore", "--from", to, "--credential=@" + next.AdminFile, "--source-keyfile", lost.Keyfile(), "--tenant=shop", "--as=again"}
	refusal, hint := next.expect(4, "give --cluster", one...)
	next.expect(3, "of the cluster", append(one, "--cluster=other")...)
	next.expect(0, "has the data of shop", append(one, "--cluster", regexp.MustCompile(`; cluster (\w+) has`).FindStringSubmatch(fmt.Sprint(refusal, hint))[1])...)

	// The first cluster has backed shop up after its restore, so only leaver has a successor.
	out, _ := next.expect(0, "tenant leaver was restored in another cluster", "backup", "prune", "--from", to, "--keep", "0")
	forget := []string{"backup", "forget", "--from", to, "--cluster", regexp.MustCompile(`--cluster (\w+)`).FindStringSubmatch(out)[1]}
	next.expect(3, "no backup of the cluster", "backup", "forget", "--from", to, "--cluster", "other", "--yes")
	next.expect(2, "either a tenant or --cluster", append(forget, "shop", "--yes")...)
	next.expect(2, "keeps those of 2", forget...)
	next.expect(0, "the keys of 1 tenant are deleted", append(forget, "--yes")...)
	next.expect(0, "no: forgotten", "backup", "list", "--from", to, "--tenant", "leaver")
	next.expect(0, "ok", "backup", "verify", "--from", to)
}
