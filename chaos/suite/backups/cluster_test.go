package backups_test

import (
	"bytes"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"

	"golang.org/x/sync/errgroup"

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

// cluster has the tenant acme, and runs commands with a credential of the role backup.
type cluster struct {
	*proc.Cluster
	t          *testing.T
	binary     string
	credential string
	env        []string // further variables
	admin      *client.Admin
	acme       *client.Client
}

func newCluster(t *testing.T, nodes int, set ...string) *cluster {
	c := &cluster{t: t, binary: proctest.Build(t)}
	c.Cluster = proctest.NewCluster(t, proc.Options{Binary: c.binary, Nodes: nodes, Set: set})
	var err error
	c.admin, err = c.Admin(t.Context())
	must(t, err)
	c.acme, err = c.Tenant(t.Context(), "acme")
	must(t, err)
	c.credential = c.operator("backup")
	return c
}

func (c *cluster) operator(role string) string {
	made, err := c.admin.CreateLimitedCredential(c.t.Context(), client.Owner{Admin: true}, "", client.CredentialLimits{Role: role})
	must(c.t, err)
	return made.Credential
}

func (c *cluster) command(args ...string) (*exec.Cmd, *bytes.Buffer) {
	cli := proctest.CLI{T: c.t, Binary: c.binary, Endpoints: c.Endpoints(), Credential: c.credential, Env: c.env}
	cmd, out := cli.Command(args...), new(bytes.Buffer)
	cmd.Stdout, cmd.Stderr = out, out
	return cmd, out
}

// expect runs a command, which must end with the code and print the text.
func (c *cluster) expect(code int, text string, args ...string) (output string, state *os.ProcessState) {
	c.t.Helper()
	cmd, out := c.command(args...)
	err := cmd.Run()
	if cmd.ProcessState.ExitCode() != code || !strings.Contains(out.String(), text) {
		c.t.Fatalf("vipkv %v: %v, want code %d and %q:\n%s", args, err, code, text, out)
	}
	return out.String(), cmd.ProcessState
}

// summary is the result of a run.
type summary struct {
	Job, Run, Time    string
	Full, Incremental int
	Rows, Bytes       int64
}

func (c *cluster) backUp(to string, args ...string) (s summary) {
	c.t.Helper()
	out, _ := c.expect(0, "{", append([]string{"backup", "run", "--json", "--to", to}, args...)...)
	must(c.t, json.Unmarshal([]byte(out[strings.LastIndex(out, "\n{")+1:]), &s))
	return s
}

// fill writes random values to every step-th of the keys from first up to end.
func (c *cluster) fill(first, end, step, valueBytes int) {
	var g errgroup.Group
	g.SetLimit(min(128, 1+4<<20/valueBytes))
	for i := first; i < end; i += step {
		g.Go(func() error {
			value := make([]byte, valueBytes)
			_, _ = rand.Read(value) // never fails
			return second(c.acme.Put(c.t.Context(), fmt.Appendf(nil, "fill/%09d", i), value, client.PutOptions{}))
		})
	}
	must(c.t, g.Wait())
}
