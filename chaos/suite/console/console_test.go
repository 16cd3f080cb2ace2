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
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/vipkv/vipkv/chaos/observe"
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
	return c.consoleOf(c.credential("cluster", "credential", "create", "--role", "viewer"))
}

// credential runs a command that makes a credential.
func (c *cluster) credential(args ...string) string {
	var printed struct{ Credential string }
	must(c.t, json.Unmarshal(c.admin(args...), &printed))
	return printed.Credential
}

func (c *cluster) consoleOf(credential string) string {
	var printed struct{ Console string }
	serve(c.t, c.command(credential, "console"), &printed)
	return printed.Console
}

// serve starts a command that runs until the test ends, and decodes its first line.
func serve(t *testing.T, cmd *exec.Cmd, printed any) {
	cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) }
	out, err := cmd.StdoutPipe()
	must(t, err)
	must(t, cmd.Start())
	t.Cleanup(func() { _ = cmd.Wait() })
	line, err := bufio.NewReader(out).ReadBytes('\n')
	must(t, err)
	must(t, json.Unmarshal(line, printed))
}

// tab is a browser with steps for the console.
type tab struct {
	*browsertest.Browser
	t *testing.T
}

func newTab(t *testing.T) tab { return tab{browsertest.Start(t), t} }

func (b tab) checkFaults() {
	if faults := b.Faults(); len(faults) > 0 {
		b.t.Errorf("faults: %q", faults)
	}
}

// show opens a page, such as "node?node=1".
func (b tab) show(page string) {
	b.t.Helper()
	browsertest.Eval[string](b.Browser, fmt.Sprintf(`location.hash = %q`, "#/"+page))
	b.Wait(slow, `document.documentElement.dataset.address === location.hash`)
}

// says waits for a text in any element that matches.
func (b tab) says(selector, text string) {
	b.t.Helper()
	b.Wait(slow, fmt.Sprintf("[...document.querySelectorAll(%q)].some(e => e.innerText.includes(%q))", selector, text))
}

func (b tab) lacks(texts ...string) {
	b.t.Helper()
	for _, text := range texts {
		if body := b.Text("body"); strings.Contains(body, text) {
			b.t.Errorf("the page has %q:\n%s", text, body)
		}
	}
}

// follow clicks the first link that matches and has a text, and waits for its page.
func (b tab) follow(selector, text string) {
	b.t.Helper()
	b.Wait(slow, fmt.Sprintf("(a => a && (a.click(), true))([...document.querySelectorAll(%q)].find(e => e.innerText.includes(%q)))", selector, text))
	b.Wait(slow, `document.documentElement.dataset.address === location.hash`)
}

func (b tab) firstColumn() []string {
	return browsertest.Eval[[]string](b.Browser, `[...document.querySelectorAll("td:first-child")].map(e => e.innerText)`)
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

// visit is a page, and a text that it must come to have.
type visit struct{ page, selector, text string }

// tour opens pages, and saves pictures of them.
func (b tab) tour(suffix string, visits ...visit) {
	b.t.Helper()
	for _, v := range visits {
		b.show(v.page)
		if b.says(v.selector, v.text); suffix == "" {
			b.Wait(slow, `!document.querySelector(".notice:not([hidden]), .of-chart .empty:not([hidden])")`)
		}
		b.lacks(secret)
		name, _, _ := strings.Cut(v.page, "?")
		b.Picture(name + suffix)
		b.fitsLaptop(name + suffix)
	}
}

// fitsLaptop checks that at 1,280 px no table is cut off, and no tile stands alone.
func (b tab) fitsLaptop(name string) {
	b.t.Helper()
	b.Do(chromedp.EmulateViewport(1280, 800))
	defer b.Do(chromedp.EmulateViewport(1440, 900))
	b.Picture(name + "-laptop")
	const misfits = `[...document.querySelectorAll(".scroll, .tile + .tile:last-child")]
		.filter(e => e.matches(".tile") ? e.offsetTop > e.previousSibling.offsetTop : e.scrollWidth > e.clientWidth)
		.map(e => e.scrollWidth - e.clientWidth + " px: " + e.innerText)`
	if got := browsertest.Eval[[]string](b.Browser, misfits); len(got) > 0 {
		b.t.Errorf("%s does not fit: %.100q", name, got)
	}
}

func TestIntegrationConsole(t *testing.T) {
	c := newCluster(t, proc.Options{Set: []string{"load-interval=1s"}, Args: func(node int) []string {
		return []string{"--locality", fmt.Sprintf("zone=eu-%d,note=%s", node, script)}
	}})
	c.load()
	c.fill()
	c.admin("backup", "run", "--job", "nightly", "--to", "dir:"+t.TempDir())
	c.admin("tenant", "create", "hooli")
	c.admin("tenant", "suspend", "hooli")
	c.admin("tenant", "quota", "set", "acme", "--units", "2000", "--storage", "1GiB")
	c.admin("tenant", "role", "set", "acme", "support", "--allow", "read:profile/", "--allow", "read:room/", "--deny", "read:room/private/")
	c.admin("config", "set", "lost-after", "20m")
	_, err := c.Split(t.Context(), "acme", []byte("cart/"), []byte("user/"))
	must(t, err)
	_, err = c.Split(t.Context(), "initech", []byte(script))
	must(t, err)
	time.Sleep(*warmUp)

	operator, owner := c.console(), c.consoleOf(c.credential("tenant", "credential", "create", "acme"))
	b := newTab(t)
	b.browseAsOwner(owner)
	b.browseWithRole(c.consoleOf(c.credential("tenant", "credential", "create", "acme", "--role", "support", "--label", script)))
	b.Open(operator)
	b.healthy(c)
	driver := b.nodeDown(c)
	b.noQuorum(c, driver)

	b.Open(owner + "#/keys")
	b.says("#state", "No answer")
	b.says(".empty", "Not known now")
	b.Picture("keys-outage")
	b.checkFaults()
}

func (b tab) healthy(c *cluster) {
	t := b.t
	b.tour("",
		visit{"nodes", "td", "note=" + script}, visit{"tenants", "td", "of 2,000"}, visit{"ranges", "td", "initech " + script},
		visit{"latency", "td", "replicate"}, visit{"events", "td", "tenant hooli was suspended"}, visit{"settings", "td", "20m"},
		visit{"backups", "tr", "no backup yet"}, visit{"slow", ".legend", "replicate"}, visit{"keymap", ".labels", "cart/…"},
		visit{"node?node=1", ".fact", "of other files"}, visit{"range?range=2", "td", "leader"}, visit{"audit", "td", "SuspendTenant"},
		visit{"usage", "h2", "Request units"}, visit{"overview", ".verdict", "All is well"})
	if n := browsertest.Eval[int](b.Browser, `document.querySelectorAll("nav > :not([hidden]) a").length`); n != 12 {
		t.Fatalf("the menu has %d pages, and the test 12", n)
	}
	for _, page := range []string{"keys", "key?key=profile/ada", "stream?stream=room/private/plans"} {
		b.show(page)
		b.says("main", "An operator's credential shows no values")
		b.lacks(secret)
	}
	b.show("keymap")
	b.says("tbody tr:first-child", "cart/…")
	b.follow(".tabs a", "reads")
	b.says("tbody tr:first-child", "user/…")
	b.follow(".labels a", "globex")
	if got := slices.Compact(b.firstColumn()); !slices.Equal(got, []string{"globex"}) {
		t.Errorf("zoomed in: %q", got)
	}
	b.show("backups")
	b.says("header", "Tenants without a backup: 1 of 4")
	b.says("td", "a run of backup nightly is complete (tenants: 3")
	b.lacks("not known here")

	b.show("tenants")
	b.says("td", "suspended")
	b.Do(chromedp.Click("th:first-child button"), chromedp.Click("th:first-child button"))
	if got := b.firstColumn(); !slices.Equal(got, []string{"initech", "hooli", "globex", "acme"}) {
		t.Errorf("sorted backwards: %q", got)
	}
	b.Do(chromedp.SendKeys("input[type=search]", "ACM"))
	if got := b.firstColumn(); !slices.Equal(got, []string{"acme"}) {
		t.Errorf("found: %q", got)
	}
	b.follow("td a", "acme")
	for _, text := range []string{"Latency of acme", script, "read:room/private/", "3 replicas", "backed up", "cursor/search"} {
		b.says("main", text)
	}
	b.lacks(secret)
	b.Picture("tenant")
	b.follow("td a", "range")
	b.follow("td a", "node 2")
	b.says("h1", "Node 2")

	b.show("overview")
	c.admin("tenant", "quota", "set", "globex", "--units", "10")
	b.says(".problem code", "vipkv tenant quota set globex --units 20")
	b.Do(chromedp.EmulateViewport(390, 800))
	b.Wait(slow, `[...document.querySelectorAll("td, .problem, .tile")].every(e => e.getBoundingClientRect().right <= 390)`)
	b.Picture("overview-phone")
	b.Do(chromedp.EmulateViewport(1440, 900))
	const background = `getComputedStyle(document.querySelector(".card")).backgroundColor`
	light := browsertest.Eval[string](b.Browser, background)
	if b.Do(chromedp.Click("#theme")); browsertest.Eval[string](b.Browser, background) == light {
		t.Error("the theme has not changed")
	}
}

// nodeDown kills the node of the placement driver, and returns its number.
func (b tab) nodeDown(c *cluster) int {
	status, err := c.Status(b.t.Context())
	must(b.t, err)
	driver := int(status.PlacementLeaderNode)
	must(b.t, c.Kill(driver))
	b.says(".verdict", fmt.Sprintf("Node %d does not answer", driver))
	b.says(".problem", fmt.Sprint("vipkv node dead ", driver))
	b.says(".problem code", "systemctl start vipkv")
	b.follow(".problem a", fmt.Sprint("node ", driver))
	b.tour("-trouble",
		visit{fmt.Sprint("node?node=", driver), ".legend", fmt.Sprint("no figures from node ", driver)},
		visit{"slow", "td", "KV/Put"}, // the writes have waited for an election
		visit{"ranges", ".card:first-child td", "under-replicated"}, visit{"range?range=2", "td", "unreachable"},
		visit{"nodes", "td", "silent for"}, visit{"events?show=errors", "td", "unreachable"}, visit{"tenant?tenant=1", "td", "under-replicated"},
		visit{"usage", "h2", "Totals"}, visit{"audit", "td", "SuspendTenant"}, visit{"backups", "td", "backed up"},
		visit{"overview", ".legend", fmt.Sprint("no figures from node ", driver)})

	// A console that has not seen the node alive shows its past too.
	var page struct {
		Notices []string
		Widgets []struct {
			Title string
			Chart struct{ Lines []struct{ Values []float64 } }
		}
	}
	must(b.t, json.Unmarshal([]byte(get(b.t, fmt.Sprint(c.console(), "pages/node?node=", driver))), &page))
	var memory []float64
	for _, w := range page.Widgets {
		if w.Title == "Memory" && len(w.Chart.Lines) == 1 {
			memory = w.Chart.Lines[0].Values
		}
	}
	if len(memory) == 0 || slices.Max(memory) == 0 || len(page.Notices) != 1 {
		b.t.Errorf("the dead node's memory was %v; notices: %q", memory, page.Notices)
	}
	return driver
}

func (b tab) noQuorum(c *cluster, dead int) {
	must(b.t, c.Kill(dead%3+1))
	must(b.t, observe.WaitFor(b.t.Context(), slow, "the driver ends", func() (string, error) {
		status, err := c.Status(b.t.Context())
		if status.GetPlacementLeaderNode() != 0 {
			return "it still answers", nil
		}
		return "", err
	}))
	b.says(".verdict.bad", "2 of 3 nodes do not answer, so the cluster has lost its quorum")
	b.Wait(slow, `document.querySelector(".notice:not([hidden])")`)
	b.lacks("no errors", "no calls now", "has just ended")
	b.Picture("overview-outage")
	b.tour("-outage", visit{"nodes", "td", "silent for"}, visit{fmt.Sprint("node?node=", dead), ".fact", "unreachable"},
		visit{"ranges", "td", "no quorum"}, visit{"range?range=2", ".fact", "no quorum"}, visit{"tenant?tenant=1", ".tile", "not known now"},
		visit{"backups", ".notice", "Not up to date"}, visit{"usage?window=7d", ".empty", "Not known now"},
		visit{"audit?window=7d", ".empty", "Not known now"})
}
