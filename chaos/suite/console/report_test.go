//go:build integration

package console_test

import (
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/vipkv/vipkv/chaos/proc"
	"github.com/vipkv/vipkv/kv/client"
)

func TestIntegrationReportPage(t *testing.T) {
	c, ctx := newCluster(t, proc.Options{}), t.Context()
	c.fill()
	c.admin("tenant", "quota", "set", "acme", "--units", "30")
	cl, err := c.Tenant(ctx, "acme")
	must(t, err)
	for began := time.Now(); time.Since(began) < 6*time.Second+*warmUp; {
		_, err := cl.Send(ctx, "room/sales", script, client.Record{Body: []byte(strings.Repeat("x", 20<<10))}, client.SendOptions{})
		must(t, err)
	}
	c.admin("tenant", "quota", "set", "acme", "--units", "0")

	b := newTab(t)
	b.Open(c.console())
	b.show("tenant?tenant=1")
	b.follow(".fact a", "report")
	b.tour("", visit{"report?tenant=1", "td", "rate_quota"})
	b.says("h1", "Report of acme")
	b.says("td", "retries")
	b.says("td", "u-")
	b.Wait(slow, `document.querySelectorAll("canvas").length === 4`)
	b.lacks(script, "room/sales")
	b.Do(chromedp.SendKeys("input.prefix", "never"))
	b.says(".empty", `"never" is not a month`)
	b.follow(".tabs a", time.Now().UTC().Format("2006-01"))
	b.says("td", "Conversations/Send")

	b.Open(c.consoleOf(c.credential("tenant", "credential", "create", "acme")))
	b.follow("nav a", "Report")
	b.tour("", visit{"service", "td", "room/sales"})
	const named = `[...document.querySelectorAll("td")].some(e => e.innerText.startsWith("<script>"))`
	b.Wait(slow, named)
	_, err = cl.EraseUser(ctx, script, client.EraseOptions{})
	must(t, err)
	b.Wait(slow, "!"+named)
	b.says("td", "room/sales")
	b.Wait(slow, `![...document.querySelectorAll("td")].some(e => e.innerText.startsWith("u-"))`)
	b.checkFaults()
}
