//go:build integration

package chat

import (
	"bufio"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/vipkv/vipkv/chaos/proc/proctest"
	"github.com/vipkv/vipkv/chaos/suite/browsertest"
)

// The page has the script of the guide to HTTP, and no back end.
func TestIntegrationPageOnAnotherOrigin(t *testing.T) {
	guide, err := os.ReadFile("../../../docs/develop/http.md")
	check(t, err)
	_, script, _ := strings.Cut(string(guide), "```js\n")
	script, _, _ = strings.Cut(script, "```")
	page := http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintf(w, "<!doctype html><script>%s</script>", script)
	})
	allowed, other := httptest.NewServer(page), httptest.NewServer(page)
	t.Cleanup(allowed.Close)
	t.Cleanup(other.Close)

	dir := t.TempDir()
	cli := proctest.CLI{T: t, Binary: proctest.Build(t), Timeout: patience, Env: []string{"VIPKV_CONTEXT_FILE=" + filepath.Join(dir, "contexts.json")}}
	demo := cli.Command("demo", "--json", "--nodes", "1", "--data", dir, "--cors-origin", allowed.URL)
	demo.Cancel = func() error { return demo.Process.Signal(os.Interrupt) }
	out, err := demo.StdoutPipe()
	check(t, err)
	check(t, demo.Start())
	t.Cleanup(func() { _ = demo.Wait() })
	_, err = bufio.NewReader(out).ReadString('\n') // it is ready
	check(t, err)
	var apis []string
	listed, err := os.ReadFile(filepath.Join(dir, "api.json"))
	check(t, err)
	check(t, json.Unmarshal(listed, &apis))

	key := filepath.Join(dir, "chat.key")
	cli.Expect(0, "", "tenant", "role", "set", "demo", "phone", "--allow", "member:chat/")
	cli.Expect(0, "", "tenant", "token-key", "create", "demo", key)
	cli.Expect(0, "", "conversation", "add", "chat/1", "ada", "bob")
	token, err := cli.Command("token", "sign", key, "--role", "phone", "--user", "ada").Output()
	check(t, err)

	b := browsertest.Start(t, chromedp.Flag("ignore-certificate-errors", true)) // it does not know the cluster's CA
	run := func(call string) { browsertest.Eval[bool](b, call+".catch(show); true") }
	open := func(url string) {
		b.Open(url)
		browsertest.Eval[bool](b, fmt.Sprintf(`var api = %q, token = %q, show = (text) => document.body.append(text + " "); true`,
			"https://"+apis[0], strings.TrimSpace(string(token))))
	}
	open(other.URL)
	run(`send("chat/1", "1", "from elsewhere")`)
	shows(b, "body", "Failed to fetch")

	open(allowed.URL)
	run(`followInbox((event, data) => show(data.changes?.map(({ record: r }) => r && [r.seq, r.sender, r.body].join(" ")) ?? event))`)
	shows(b, "body", "sync")
	run(`send("chat/1", "2", "你好")`)
	shows(b, "body", "2 ada 你好") // so the other page has sent nothing
	cli.Expect(0, "", "conversation", "send", "chat/1", "hello", "--user", "bob")
	shows(b, "body", "3 bob hello")

	// HTTP/1.1 would have no connection left for the sends.
	run(`Promise.all(Array.from({ length: 8 }, () => call("/v1/watch?inbox="))).then((all) => { window.watches = all; show("eight watches") })`)
	shows(b, "body", "eight watches")
	before := b.Preflights()
	run(`Promise.all(Array.from({ length: 20 }, (_, i) => send("chat/1", "more" + i, "again")))`)
	if shows(b, "body", "23 ada again"); before == 0 || b.Preflights() != before {
		t.Errorf("%d preflights before 20 further sends, and %d afterwards", before, b.Preflights())
	}
	const react = `call("/v1/annotations/chat/1?seq=2", { method: "PUT", body: "+1", headers: { "If-None-Match": "*", baggage: "a=b" } })`
	run(react + `.then(() => show("reacted")).then(() => ` + react + `)`)
	shows(b, "body", "reacted")
	shows(b, "body", "FailedPrecondition")

	run(`send("chat/2", "3", "hello")`)
	shows(b, "body", "not a member")
	run(`token = "none"; send("chat/1", "4", "hello")`)
	shows(b, "body", "Unauthenticated")
}
