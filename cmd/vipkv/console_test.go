package main

import (
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/vipkv/vipkv/proto/problem"
)

func TestTheCommandsOfProblemsExist(t *testing.T) {
	for _, kind := range problem.Kinds() {
		p := problem.New(kind, 3, "text")
		if p.Reason == "" || p.Remedy == "" || p.Command == "" {
			t.Errorf("incomplete: %v", p)
		}
		line, ours := strings.CutPrefix(p.Command, "vipkv ")
		if !ours {
			continue
		}
		c, args, err := newRoot(&app{}).Find(strings.Fields(line))
		if err == nil {
			err = c.ParseFlags(args)
		}
		if err == nil {
			err = c.ValidateArgs(c.Flags().Args())
		}
		if err != nil || c.HasSubCommands() && len(c.Flags().Args()) > 0 {
			t.Errorf("%s: %q is no command: %v", kind, p.Command, err)
		}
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

func TestTheConsoleRefusesBadAddressesAndATenantsCredential(t *testing.T) {
	dir := t.TempDir()
	d := startDemo(t, dir, "--nodes", "1", "--set", "tick-interval=20ms")
	for _, c := range []struct {
		credential, listen string
		want               int
	}{
		{d.ready.AdminCredential, ":0", exitUsage},
		{d.ready.AdminCredential, "7480", exitUsage},
		{d.ready.Credential, "127.0.0.1:0", exitDenied},
	} {
		code, out, errs := vipkv(t, "", "console", "-e", d.ready.Endpoints[0], "--credential", c.credential, "--listen", c.listen)
		if code != c.want || out != "" {
			t.Errorf("--listen %s: exit %d, want %d: %s%s", c.listen, code, c.want, out, errs)
		}
	}
}
