package streams_test

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/vipkv/vipkv/chaos/proc"
	"github.com/vipkv/vipkv/chaos/proc/proctest"
	"github.com/vipkv/vipkv/kv/client"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// second drops a call's first result.
func second[T any](_ T, err error) error { return err }

// cluster is one node with the tenant acme.
type cluster struct {
	*proc.Cluster
	t     *testing.T
	cli   proctest.CLI // with the admin credential
	admin *client.Admin
	acme  *client.Client
}

func newCluster(t *testing.T) *cluster {
	if testing.Short() {
		t.Skip("needs time: builds the program, and runs it")
	}
	binary := proctest.Build(t)
	c := &cluster{t: t, Cluster: proctest.NewCluster(t, proc.Options{Binary: binary, Nodes: 1})}
	c.cli = proctest.CLI{T: t, Binary: binary, Endpoints: c.Endpoints(), Credential: "@" + c.AdminFile, Dir: t.TempDir()}
	var err error
	c.admin, err = c.Admin(t.Context())
	must(t, err)
	c.acme, err = c.Tenant(t.Context(), "acme")
	must(t, err)
	return c
}

// run runs a command that must succeed. Its arguments are the words of line, and then more.
func (c *cluster) run(line string, more ...string) string {
	c.t.Helper()
	return c.cli.Expect(0, "", append(strings.Fields(line), more...)...)
}

func (c *cluster) credential(tenant string) string {
	return strings.TrimSpace(c.run("tenant credential create", tenant))
}

func (c *cluster) open(tenant string) *client.Client {
	cl, err := c.Open(c.credential(tenant))
	must(c.t, err)
	return cl
}

func (c *cluster) digest(tenant string) string {
	var result struct{ Digest string }
	must(c.t, json.Unmarshal([]byte(c.run("tenant digest --json", tenant)), &result))
	return result.Digest
}

// backUp adds a run to the backup in a directory of the commands' working directory.
func (c *cluster) backUp(dir string) { c.run("backup run --to", "dir:"+c.cli.Dir+"/"+dir) }

func (c *cluster) restore(dir, as string, more ...string) {
	c.run("restore --tenant acme --as "+as+" --from", append([]string{"dir:" + c.cli.Dir + "/" + dir}, more...)...)
}
