package upgrade_test

import (
	"crypto/rand"
	"fmt"
	"strings"
	"testing"

	"github.com/vipkv/vipkv/chaos/proc"
	"github.com/vipkv/vipkv/chaos/proc/proctest"
	"github.com/vipkv/vipkv/kv/client"
)

// The tenant is large enough for the loader to fill several ranges, and to offer tables once the upgrade is finished.
func TestRestoresDuringAnUpgrade(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: builds a release, and restarts its nodes")
	}
	bin, ctx := build(t), t.Context()
	c := proctest.NewCluster(t, proc.Options{Binary: bin.old})
	credential, err := c.AdminCredential()
	must(t, err)
	endpoints := strings.Join(c.Endpoints(), ",")
	s := &scenario{t: t, bin: bin, c: c, operator: cli{t, bin.new, endpoints, credential}, oldOperator: cli{t, bin.old, endpoints, credential}}
	source, err := c.Tenant(ctx, "source")
	must(t, err)
	for i := range 160 {
		body := make([]byte, 64<<10)
		must(t, errorOf(rand.Read(body)))
		must(t, errorOf(source.Append(ctx, fmt.Sprint("room-", i), []client.Record{{Body: body}, {Body: body}}, client.AppendOptions{})))
	}
	digest := func(tenant string) string {
		return strings.Fields(s.operator.expect(0, "", "tenant", "digest", tenant))[0]
	}
	want := digest("source")
	restore := func(name string, backUpBy, restoreBy cli) {
		dir := "dir:" + t.TempDir()
		backUpBy.expect(0, "", "backup", "run", "--tenant", "source", "--to", dir)
		restoreBy.expect(0, "", "restore", "--tenant", "source", "--as", name, "--from", dir)
		if got := digest(name); got != want || len(got) < 64 {
			t.Errorf("%s has the digest %s, and its source %s", name, got, want)
		}
	}

	restore("old-nodes", s.oldOperator, s.operator)
	s.restart(1, bin.new)
	s.moveDriver(3)
	restore("old-driver", s.operator, s.operator)
	s.restart(2, bin.new)
	s.moveDriver(1)
	restore("new-driver", s.oldOperator, s.operator)
	restore("old-command", s.operator, s.oldOperator)
	s.restart(3, bin.new)
	s.operator.expect(0, "", "upgrade", "finish", "--yes")
	restore("finished", s.oldOperator, s.operator)
	s.operator.expect(0, "", "config", "set", "verify-rate-bytes", "1GiB")
	s.operator.expect(0, "", "range", "verify")
}
