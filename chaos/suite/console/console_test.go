//go:build integration

package console_test

import (
	"bufio"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/vipkv/vipkv/chaos/proc"
	"github.com/vipkv/vipkv/chaos/proc/proctest"
	"github.com/vipkv/vipkv/chaos/suite/browsertest"
	"github.com/vipkv/vipkv/kv/client"
)

var warmUp = flag.Duration("warm-up", 0, "how long the load runs before the pages are opened, for fuller pictures")

const (
	script = "<script>alert(1)</script>"
	slow   = time.Minute // for what has no target
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// cluster is a cluster of processes, and the command line for it.
type cluster struct {
	*proc.Cluster
	t      *testing.T
	binary string
}

func newCluster(t *testing.T, o proc.Options) *cluster {
	o.Binary = proctest.Build(t)
	return &cluster{proctest.NewCluster(t, o), t, o.Binary}
}

func (c *cluster) command(credential string, args ...string) *exec.Cmd {
	cmd := proctest.CLI{T: c.t, Binary: c.binary, Endpoints: c.Endpoints(), Credential: credential}.Command(append(args, "--json")...)
	cmd.Stderr = os.Stderr
	return cmd
}

// admin runs a command with the admin credential, and returns its output.
func (c *cluster) admin(args ...string) []byte {
	c.t.Helper()
	credential, err := c.AdminCredential()
	must(c.t, err)
	out, err := c.command(credential, args...).Output()
	must(c.t, err)
	return out
}

// console starts vipkv console with a viewer's credential, and returns its link.
func (c *cluster) console() string {
	var printed struct{ Credential, Console string }
	must(c.t, json.Unmarshal(c.admin("cluster", "credential", "create", "--role", "viewer"), &printed))
	cmd := c.command(printed.Credential, "console")
	out, err := cmd.StdoutPipe()
	must(c.t, err)
	must(c.t, cmd.Start())
	c.t.Cleanup(func() { _ = cmd.Wait() })
	line, err := bufio.NewReader(out).ReadBytes('\n')
	must(c.t, err)
	must(c.t, json.Unmarshal(line, &printed))
	return printed.Console
}

// load calls for three tenants until the test ends. Most writes go to the prefix cart/ of acme.
func (c *cluster) load() {
	var callers sync.WaitGroup
	c.t.Cleanup(callers.Wait)
	call := func(tenant string, pause time.Duration, read bool, key func() string) {
		cl, err := c.Tenant(c.t.Context(), tenant)
		must(c.t, err)
		callers.Go(func() {
			for ctx := c.t.Context(); ctx.Err() == nil; time.Sleep(pause) {
				limited, cancel := context.WithTimeout(ctx, 5*time.Second)
				if read { // errors are expected: the test kills nodes
					_, _ = cl.Get(limited, []byte(key()))
				} else {
					_, _ = cl.Put(limited, []byte(key()), make([]byte, 200), client.PutOptions{})
				}
				cancel()
			}
		})
	}
	under := func(prefix string) func() string { return func() string { return fmt.Sprint(prefix, rand.IntN(5000)) } }
	for range 3 {
		call("acme", 20*time.Millisecond, false, under("cart/"))
	}
	call("acme", 5*time.Millisecond, true, under("user/"))
	call("globex", 20*time.Millisecond, false, under("session:"))
	call("initech", 20*time.Millisecond, false, func() string { return script })
}

func TestIntegrationConsole(t *testing.T) {
	c := newCluster(t, proc.Options{Set: []string{"load-interval=1s"}, Args: func(node int) []string {
		return []string{"--locality", fmt.Sprintf("zone=eu-%d,note=%s", node, script)}
	}})
	c.load()
	c.admin("tenant", "create", "hooli")
	c.admin("tenant", "suspend", "hooli")
	c.admin("tenant", "quota", "set", "acme", "--units", "2000", "--storage", "1GiB")
	c.admin("config", "set", "lost-after", "20m")
	_, err := c.Split(t.Context(), "acme", []byte("cart/"), []byte("user/"))
	must(t, err)
	_, err = c.Split(t.Context(), "initech", []byte(script))
	must(t, err)
	time.Sleep(*warmUp)

	link, b := c.console(), browsertest.Start(t)
	b.Open(link)
	show := func(page string) {
		b.Do(chromedp.Click(fmt.Sprintf(`nav a[href="#/%s"]`, page)))
		b.Wait(slow, fmt.Sprintf(`document.documentElement.dataset.page === %q && document.querySelector(".card")`, page))
	}
	says := func(limit time.Duration, selector, text string) {
		t.Helper()
		b.Wait(limit, fmt.Sprintf("[...document.querySelectorAll(%q)].some(e => e.innerText.includes(%q))", selector, text))
	}
	firstColumn := func() []string {
		return browsertest.Eval[[]string](b, `[...document.querySelectorAll("td:first-child")].map(e => e.innerText)`)
	}

	pages := []struct{ name, selector, text string }{
		{"nodes", "td", "note=" + script},
		{"tenants", "td", "of 2,000"},
		{"ranges", "td", "initech " + script},
		{"latency", "td", "replicate"},
		{"events", "td", "lost-after"},
		{"settings", "td", "20m"},
		{"backups", "td", "nightly"},
		{"slow", "header", "Calls that took at least"},
		{"keymap", ".labels span", "acme cart/*"},
		{"overview", ".verdict", "All is well"},
	}
	c.admin("backup", "run", "--job", "nightly", "--to", "dir:"+t.TempDir())
	if n := browsertest.Eval[int](b, `document.querySelectorAll("nav a").length`); n != len(pages) {
		t.Fatalf("the console has %d pages, and the test %d", n, len(pages))
	}
	for _, p := range pages {
		show(p.name)
		says(slow, p.selector, p.text)
		b.Wait(slow, `!document.querySelector(".notice:not([hidden]), .of-chart .empty:not([hidden])")`)
		b.Picture(p.name)
	}
	show("keymap")
	says(slow, "tbody tr:first-child", "acme cart/*")

	show("tenants")
	says(slow, "td", "suspended")
	b.Do(chromedp.Click("th:first-child button"), chromedp.Click("th:first-child button"))
	if got := firstColumn(); !slices.Equal(got, []string{"initech", "hooli", "globex", "acme"}) {
		t.Errorf("sorted backwards: %q", got)
	}
	b.Do(chromedp.SendKeys("input[type=search]", "GLOB"))
	if got := firstColumn(); !slices.Equal(got, []string{"globex"}) {
		t.Errorf("found: %q", got)
	}
	b.Do(chromedp.Click("td a"))
	says(slow, "h2", "Latency of globex")

	const background = `getComputedStyle(document.querySelector(".card")).backgroundColor`
	show("overview")
	light := browsertest.Eval[string](b, background)
	if b.Do(chromedp.Click("#theme")); browsertest.Eval[string](b, background) == light {
		t.Error("the theme has not changed")
	}
	status, err := c.Status(t.Context())
	must(t, err)
	driver := int(status.PlacementLeaderNode)
	must(t, c.Kill(driver))
	says(10*time.Second, ".verdict", fmt.Sprintf("Node %d does not answer", driver))
	says(slow, ".problem", fmt.Sprint("vipkv node dead ", driver))
	says(slow, ".problem code", "systemctl start vipkv")
	show("slow")
	says(slow, "td", "KV/Put") // the writes have waited for an election
	for _, p := range pages {
		show(p.name)
		b.Picture(p.name + "-trouble")
	}
	must(t, c.Kill(driver%3+1))
	b.Wait(slow, `document.querySelector(".verdict.bad") && document.querySelector(".notice:not([hidden])")`)
	b.Picture("overview-outage")

	if faults := b.Faults(); len(faults) > 0 {
		t.Errorf("faults: %q", faults)
	}
}
