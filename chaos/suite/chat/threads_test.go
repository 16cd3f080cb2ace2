//go:build integration

package chat

import (
	"fmt"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/vipkv/vipkv/chaos/suite/browsertest"
	"github.com/vipkv/vipkv/kv/client"
)

// press clicks an element even if it shows only under the mouse.
func press(b *browsertest.Browser, selector string) {
	element := fmt.Sprintf("document.querySelector(%q)", selector)
	b.Wait(patience, element)
	browsertest.Eval[bool](b, element+".click(); true")
}

func lacks(b *browsertest.Browser, selector string) {
	b.Wait(patience, fmt.Sprintf("!document.querySelector(%q)?.checkVisibility()", selector))
}

func jump(b *browsertest.Browser, day string) {
	press(b, "#show-jump")
	browsertest.Eval[bool](b, fmt.Sprintf(`document.querySelector("#day").value = %q; true`, day))
	b.Picture("chat-date")
	press(b, "#jump [type=submit]")
}

// Ada has a desktop, and Bob has a phone.
func TestIntegrationThreadsMentionsAndDates(t *testing.T) {
	cluster, address := start(t)
	ada, bob := browsertest.Start(t), browsertest.Start(t)
	bob.Do(chromedp.EmulateViewport(390, 844, chromedp.EmulateMobile, chromedp.EmulateTouch))

	// The first screen invites the visitor, and so does the list of rooms. Only a link to this machine counts as the console's.
	const console = "http://127.0.0.1:1/?key=secret"
	link := func(b *browsertest.Browser, id string) string {
		return browsertest.Eval[string](b, fmt.Sprintf("document.getElementById(%q).href", id))
	}
	ada.Open(address + "/#console=" + url.QueryEscape(console))
	shows(ada, "#tour", "kill -9 4194305")
	ada.Picture("chat-tour")
	ada.Do(chromedp.SendKeys("#user", "Ada\r"))
	shows(ada, "aside #tour", "Open a second user")
	bob.Open(link(ada, "second-user") + "#console=javascript:alert(1)")
	shows(bob, "#no-console", "prints its link")
	if a, b := link(ada, "console"), link(bob, "console"); a != console || b != "" {
		t.Errorf("the links to the console: %q and %q", a, b)
	}
	fits(t, bob, "phone-tour")
	bob.Do(chromedp.SendKeys("#user", "Bob\r"))
	shows(bob, "#rooms", "general")

	// A mistyped name.
	ada.Do(chromedp.Click("#show-direct"), chromedp.SendKeys("#other", "bob\r"))
	shows(ada, "#error", "Nobody here is called bob. Did you mean Bob?")
	ada.Picture("chat-mistyped")
	press(ada, "#direct [formmethod]")

	// A mention counts in a muted room.
	enter(bob, "general")
	press(bob, "#mute")
	shows(bob, "#mute", "Unmute")
	press(bob, "#back")
	shows(bob, "#rooms .muted", "general")
	say(ada, "Good morning.")
	const question = "Where shall we have lunch, @bob?"
	say(ada, question)
	shows(bob, "#rooms .muted .mention", "@ 1")
	shows(bob, "#rooms .muted .unread", "2")
	bob.Wait(patience, `document.title === "(1) VIPKV chat"`)
	fits(t, bob, "phone-mention")
	enter(bob, "general")
	shows(bob, "#messages .mentioned", question)
	bob.Wait(patience, `document.title === "VIPKV chat"`)

	// A thread. Its replies stay out of the room, and their number follows sends and recalls.
	press(bob, "#messages li:last-child .reply")
	shows(bob, "#in-thread", "Thread")
	const markup = "<b>Noodles</b>, at noon."
	say(bob, markup)
	say(bob, "Or rice.")
	shows(ada, ".replies", "2 replies")
	shows(ada, "#rooms .reply", "2")
	shows(ada, "#alerts", "2 replies for you")
	ada.Picture("chat-replies")
	if got := browsertest.Eval[[]string](ada, stored); got[len(got)-1] != question {
		t.Errorf("the room shows %q", got)
	}
	sees(bob, "Or rice.")
	press(bob, "#messages li:last-child .recall")
	press(bob, "#yes")
	shows(ada, ".replies", "1 reply")
	press(ada, "#alerts a")
	sees(ada, markup)
	lacks(ada, "#rooms .alert")
	say(ada, "@assistant is that wise?")
	sees(bob, "You said: is that wise?")
	sees(ada, "You said: is that wise?")
	ada.Picture("chat-thread")
	bob.Do(chromedp.Click("#messages li:nth-child(2) .text"))
	fits(t, bob, "phone-thread")
	press(ada, "#close-thread")
	shows(ada, ".replies", "3 replies")

	// A room with a message for each of 200 days, and then more replies than a page has.
	admin, err := cluster.Admin(t.Context())
	check(t, err)
	created, err := admin.CreateCredential(t.Context(), client.Owner{Tenant: "acme"}, "test")
	check(t, err)
	c, err := cluster.Open(created.Credential)
	check(t, err)
	defer c.Close()
	var records []client.Record
	for i := range 260 {
		day := time.Date(2024, 1, 1+i, 12, 0, 0, 0, time.Local)
		r := client.Record{ClientID: fmt.Sprint(i), Sender: "Mia", OriginalTime: day, Body: []byte(day.Format("Notes of January 2"))}
		if i >= 200 {
			r.Body, r.Labels, r.Quiet = fmt.Append(nil, "Reply ", i-199), []string{client.ThreadLabel(61)}, true
		}
		records = append(records, r)
	}
	_, err = c.Import(t.Context(), "room/diary", records, client.AppendOptions{})
	check(t, err)
	_, err = c.SetMembers(t.Context(), "room/diary", client.MemberChanges{Set: []client.Member{{User: "Ada", FirstSeq: 1}}})
	check(t, err)
	enter(ada, "diary")
	sees(ada, "Notes of July 18")
	jump(ada, "2100-01-01")
	shows(ada, "#error", "Nothing has been written here since that day.")
	press(ada, "#jump [formmethod]")
	jump(ada, "2024-03-01")
	shows(ada, "#messages .found", "Notes of March 1")
	shows(ada, "#messages .found .note", "2024")
	shows(ada, "#messages .found .replies", "60 replies")
	shows(ada, "#in-past", "earlier messages")
	ada.Picture("chat-past")
	press(ada, ".replies")
	sees(ada, "Reply 60")
	ada.Wait(patience, stored+".length === 51")
	press(ada, "#older")
	sees(ada, "Reply 1")
	press(ada, "#close-thread")
	shows(ada, "#in-past", "earlier messages")
	press(ada, "#older")
	sees(ada, "Notes of January 11")
	press(ada, "#newer")
	lacks(ada, "#in-past")
	if got := browsertest.Eval[[]string](ada, stored); len(got) != 190 || got[189] != "Notes of July 18" {
		t.Errorf("the pages do not join: %q", got)
	}
	jump(ada, "2020-01-01")
	shows(ada, "#messages .found", "Notes of January 1")

	faults := slices.DeleteFunc(append(ada.Faults(), bob.Faults()...), func(fault string) bool {
		return strings.HasPrefix(fault, "status 409") && strings.HasSuffix(fault, "/direct") // the mistyped name
	})
	if len(faults) > 0 {
		t.Errorf("%q", faults)
	}
}
