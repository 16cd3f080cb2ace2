//go:build integration

package console_test

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/vipkv/vipkv/chaos/proc/proctest"
	"github.com/vipkv/vipkv/chaos/suite/browsertest"
	"github.com/vipkv/vipkv/kv/client"
)

// secret is in values that only their tenant's own credential may show.
const secret = "the-merger-is-on-friday"

// fill gives the tenant acme data of each kind.
func (c *cluster) fill() {
	t, ctx := c.t, c.t.Context()
	cl, err := c.Tenant(ctx, "acme")
	must(t, err)
	for key, value := range map[string]string{
		"profile/ada": `{"name":"Ada Lovelace","plan":"team","seats":12,"bio":"` + script + `"}`, "profile/bob": "Bob from accounts",
		"profile/" + script: script, "profile/\xff\x00": "\x89PNG\x00\x01", "billing/note": secret,
	} {
		_, err := cl.Put(ctx, []byte(key), []byte(value), client.PutOptions{})
		must(t, err)
	}
	_, err = cl.Put(ctx, []byte("profile/guest"), []byte("until tomorrow"), client.PutOptions{TTL: 24 * time.Hour})
	must(t, err)
	for room, text := range map[string]string{"room/" + script: script, "room/private/plans": secret, "room/sales": "hello"} {
		_, err := cl.SetMembers(ctx, room, client.MemberChanges{Set: []client.Member{{User: script, Data: []byte(script)}},
			Record: &client.Record{Body: []byte("joined")}})
		must(t, err)
		_, err = cl.Send(ctx, room, script, client.Record{Body: []byte(text), Labels: []string{script}}, client.SendOptions{})
		must(t, err)
		if text == script {
			reply := client.Record{Body: []byte("a reply"), Labels: []string{client.ThreadLabel(2)}, Quiet: true}
			_, err = cl.Send(ctx, room, script, reply, client.SendOptions{})
			must(t, err)
		}
		_, err = cl.Annotate(ctx, room, script, 2, []byte("👍 "+script), client.AnnotateOptions{})
		must(t, err)
		_, err = cl.Annotate(ctx, room, "", 0, []byte(`{"title":"About `+text+`"}`), client.AnnotateOptions{})
		must(t, err)
	}
	// A consumer that stops after its first record.
	consuming, stop := context.WithTimeout(ctx, slow)
	err = cl.ConsumeRecords(consuming, "room/sales", client.ConsumeOptions{Cursor: []byte("cursor/search"), InitialState: true, Limit: 1},
		func(_ *client.Tx, records []client.Record) error {
			if records[0].Seq > 1 {
				stop()
			}
			return consuming.Err()
		})
	if stop(); !errors.Is(err, context.Canceled) {
		must(t, err)
	}
}

func (b tab) browseAsOwner(link string) {
	b.Open(link)
	b.says("h1", "Keys")
	b.says("nav", "acme")
	b.lacks("Overview")
	b.says("td", secret)
	b.follow(".chips a", "cart/")
	b.Wait(slow, `document.querySelector(".turn a")`)
	first := b.firstColumn()
	if b.follow(".turn a", "Next page"); len(first) != 50 || b.firstColumn()[0] <= first[49] {
		b.t.Errorf("the page after %q is %q", first, b.firstColumn())
	}
	b.follow(".chips a", "all")
	b.Do(chromedp.SendKeys("input.prefix", "profile/"))
	b.Wait(slow, `document.documentElement.dataset.address.endsWith("profile%2F")`) // or the end of the typing would undo the next click
	b.says("td", "until tomorrow")
	b.Wait(slow, `document.querySelectorAll("tbody tr").length === 5`)
	b.Picture("keys")
	b.follow("td a", `\xff\x00`)
	b.says("pre", "89 50 4e 47 00 01")
	b.show("keys?prefix=profile/")
	b.follow("td a", script)
	b.says("h1", script)
	b.says("pre", script)
	b.show("key?key=profile/ada")
	b.says("pre", `  "seats": 12,`)
	b.Picture("key")
	b.follow(".tabs a", "hex")
	b.says("pre", "00000000  7b 22")

	b.show("streams")
	b.Picture("streams")
	b.follow("td a", script)
	for _, selector := range []string{"h1", ".message b", ".message p", ".message .parts", ".fact", "td"} {
		b.says(selector, script)
	}
	b.fitsLaptop("annotations")
	b.follow(".message a", "1 reply")
	b.says(".message .about", "quiet")
	b.Wait(slow, `document.querySelectorAll(".message").length === 2`)
	b.Picture("thread")
	b.follow(".message .parts a", script)
	b.Wait(slow, `document.querySelectorAll(".message").length === 1`)
	b.follow(".turn a", "All records")
	b.Wait(slow, `document.querySelectorAll(".message").length === 3`)
	b.Do(chromedp.SendKeys("input.prefix", script))
	b.Wait(slow, `document.querySelectorAll(".message").length === 1`)
	b.follow(".message a", "#2")
	b.says("pre", script)
	b.says("td", "👍")
	b.Picture("record")
	b.follow("nav a", "Inbox")
	b.Do(chromedp.SendKeys("input.prefix", script))
	b.says("td", "About hello")
	b.fitsLaptop("inbox")
	b.show("consumers")
	b.says("td", "cursor/search")
	if pending := b.Text(`td[data-column="Records to do"]`); pending != "1" {
		b.t.Errorf("the consumer has %q records to do", pending)
	}
	b.Picture("consumers")
	b.show("quota")
	b.says(".tile", "of 2,000")
	b.Picture("quota")
	b.show("nodes")
	b.says("main", "A tenant's credential shows only its own data")
}

func (b tab) browseWithRole(link string) {
	b.Open(link)
	b.says("header", "Only those that the role support may read")
	if got := b.firstColumn(); len(got) != 5 || got[0] != "profile/"+script {
		b.t.Errorf("the role sees the keys %q", got)
	}
	b.lacks(secret, "billing", "cart/")
	b.show("streams?prefix=room/")
	if got := b.firstColumn(); !slices.Equal(got, []string{"room/" + script, "room/sales"}) {
		b.t.Errorf("the role sees the streams %q", got)
	}
	b.lacks("private")
	b.Picture("streams-role")
	b.show("inbox?user=" + url.QueryEscape(script))
	b.says("td", "room/sales")
	b.lacks("private", secret)
	b.show("consumers")
	b.lacks("cursor/search")
	for _, page := range []string{"key?key=billing/note", "stream?stream=room/private/plans", "record?seq=2&stream=room/private/plans", "quota", "service"} {
		b.show(page)
		b.says(".notice", `the role "support" may not read`)
		b.lacks(secret)
	}
}

// slackExport writes a workspace with one channel, and returns its folder.
func slackExport(t *testing.T) string {
	dir, day := t.TempDir(), ""
	for i, text := range []string{"Good morning! The release notes are ready for a last look.", "Thanks. Is the export of old channels in them?",
		"Yes, under Import. It keeps the original times.", "I tried it on our archive: 40,000 messages, and the threads are all there.",
		"Two things are left:\\nthe screenshots and the announcement", "I will take the screenshots.", "And I can translate the announcement.",
		"Perfect. We ship at noon."} {
		day += fmt.Sprintf(`,{"type":"message","user":"U0%d","text":"%s","ts":"%d.000100"}`, 1+i*i%3+i%2, text, 1700038800+i*97)
	}
	for name, content := range map[string]string{
		"users.json": `[{"id":"U01","name":"ada","real_name":"Ada Lindgren"},{"id":"U02","name":"grace","real_name":"Grace Okafor"},` +
			`{"id":"U03","name":"wei","real_name":"Li Wei"}]`,
		"channels.json": `[{"id":"C01","name":"general","members":["U01","U02","U03"]}]`, "general/2023-11-15.json": "[" + day[1:] + "]",
	} {
		must(t, os.MkdirAll(filepath.Dir(filepath.Join(dir, name)), 0o700))
		must(t, os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600))
	}
	return dir
}

// A new user starts the demo, imports a Slack export, and reads a room while a message arrives.
func TestIntegrationFirstLookAtImportedData(t *testing.T) {
	cli := proctest.CLI{T: t, Binary: proctest.Build(t), Timeout: slow, Env: []string{"VIPKV_CONTEXT_FILE=" + filepath.Join(t.TempDir(), "contexts.json")}}
	var demo struct{ Console string }
	serve(t, cli.Command("demo", "--json", "--data", t.TempDir()), &demo)
	cli.Expect(0, "", "import", "--file", slackExport(t), "--tenant", "demo")

	b := newTab(t)
	b.Do(chromedp.EmulateViewport(1440, 1060)) // the picture has room for all messages
	b.Open(demo.Console)
	b.says(".verdict", "All is well")
	b.follow("nav a", "Streams")
	b.follow("td a", "general")
	b.says(".message:first-child", "Ada Lindgren")
	b.says(".message:first-child", "2023")
	b.says(".message:last-child", "We ship at noon")
	cli.Expect(0, "", "conversation", "send", "general", "It is live. Thank you all!", "--user", "U02")
	b.says(".message:last-child", "It is live")
	b.says(".message:last-child", "Grace Okafor")
	for _, user := range []string{"U01", "U03"} {
		cli.Expect(0, "", "conversation", "annotate", "general", "9", "🎉", "--user", user)
	}
	cli.Expect(0, "", "conversation", "annotate", "general", "8", "👍", "--user", "U01")
	b.says(".message:last-child .parts", "🎉")
	b.says(".message .parts", "👍")
	b.Picture("stream")
	b.show("streams")
	b.Do(chromedp.EmulateViewport(1440, 600))
	b.follow("td a", "general")
	b.Wait(slow, `(e => e.scrollTop > 0 && e.scrollHeight - e.scrollTop - e.clientHeight < 2)(document.querySelector(".of-messages .body"))`)
	cli.Expect(0, "", "conversation", "recall", "general", "9", "--user", "U02")
	b.says(".message:last-child", "redacted")
	b.lacks("It is live")
	b.checkFaults()

	// The same pages for any cluster of a context.
	var both struct{ Console string }
	serve(t, cli.Command("console", "--json", "--browse"), &both)
	b.Open(both.Console + "#/stream?" + url.Values{"stream": {"general"}, "before": {"3"}}.Encode())
	b.says("nav", "Overview")
	if n := browsertest.Eval[int](b.Browser, `document.querySelectorAll(".message").length`); n != 2 {
		t.Errorf("there are %d records before the third", n)
	}
}
