package main

import (
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/proto/problem"
)

func TestTheCommandsOfProblemsExist(t *testing.T) {
	for _, kind := range problem.Kinds() {
		p := problem.New(kind, 3, "text")
		if p.Reason == "" || p.Remedy == "" || p.Command == "" {
			t.Errorf("incomplete: %v", p)
		}
		checkCommand(t, string(kind), p.Command)
	}
}

// checkCommand checks the subcommand, flags and number of arguments of a line that begins with vipkv.
func checkCommand(t *testing.T, where, command string) {
	t.Helper()
	line, ours := strings.CutPrefix(command, "vipkv ")
	if !ours {
		return
	}
	c, args, err := newRoot(&cli.App{}).Find(strings.Fields(line))
	if err == nil {
		err = c.ParseFlags(args)
	}
	if err == nil {
		err = c.ValidateArgs(c.Flags().Args())
	}
	if err != nil || c.HasSubCommands() && len(c.Flags().Args()) > 0 {
		t.Errorf("%s: %q is no command: %v", where, command, err)
	}
}

// checkConsole checks that a link leads to the console of a cluster with the demo's tenant.
func checkConsole(t *testing.T, link string) {
	t.Helper()
	resp, err := http.Get(link + "pages/tenants")
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if body, err := io.ReadAll(resp.Body); err != nil || !strings.Contains(string(body), `"text":"demo"`) {
		t.Errorf("the console says %s, %v", body, err)
	}
}

// checkCommandsToCopy checks the commands of the demo's pages.
func checkCommandsToCopy(t *testing.T, link string) {
	for _, name := range []string{"node?node=1", "range?range=1", "tenant?tenant=1", "backups", "usage?name=demo", "audit", "quota",
		"key?key=-k", "stream?stream=log", "stream?stream=room", "record?stream=log&seq=1"} {
		resp, err := http.Get(link + "pages/" + name)
		if err != nil {
			t.Fatal(err)
		}
		var page struct {
			Widgets []struct{ Commands []struct{ Command string } }
		}
		err, found := errors.Join(json.NewDecoder(resp.Body).Decode(&page), resp.Body.Close()), 0
		for _, w := range page.Widgets {
			for _, c := range w.Commands {
				found++
				checkCommand(t, name, c.Command)
			}
		}
		if err != nil || found == 0 {
			t.Errorf("%s has %d commands: %v", name, found, err)
		}
	}
}

// A tenant's credential is refused only once it is revoked.
func TestTheConsoleRefusesBadAddressesAndATenantsCredential(t *testing.T) {
	dir := t.TempDir()
	d := startDemo(t, dir, "--nodes", "1", "--set", "tick-interval=20ms")
	run := func(credential string, args ...string) string {
		t.Helper()
		code, out, errs := vipkv(t, "", append([]string{"-e", d.ready.Endpoints[0], "--credential", credential}, args...)...)
		if code != cli.ExitOK {
			t.Fatalf("%q: exit %d: %s", args, code, errs)
		}
		return out
	}
	run(d.ready.Credential, "kv", "put", "--", "-k", "v")
	run(d.ready.Credential, "stream", "append", "log", "first")
	run(d.ready.Credential, "conversation", "add", "room", "ada")
	checkCommandsToCopy(t, d.ready.Console)

	var revoked struct{ Credential string }
	if err := json.Unmarshal([]byte(run(d.ready.AdminCredential, "tenant", "credential", "create", "demo", "--json")), &revoked); err != nil {
		t.Fatal(err)
	}
	run(d.ready.AdminCredential, "tenant", "credential", "revoke", "demo", strings.Split(revoked.Credential, "_")[1])
	for _, c := range []struct {
		credential, flag string
		want             int
	}{
		{d.ready.AdminCredential, "--listen=:0", cli.ExitUsage},
		{d.ready.AdminCredential, "--listen=7480", cli.ExitUsage},
		{d.ready.AdminCredential, "--browse", cli.ExitUsage},
		{d.ready.AdminCredential, "--backups=ftp://x", cli.ExitUsage},
		{revoked.Credential, "--listen=127.0.0.1:0", cli.ExitDenied},
	} {
		code, out, errs := vipkv(t, "", "console", "-e", d.ready.Endpoints[0], "--credential", c.credential, c.flag)
		if code != c.want || out != "" {
			t.Errorf("%s: exit %d, want %d: %s%s", c.flag, code, c.want, out, errs)
		}
	}
}
