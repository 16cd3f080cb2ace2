//go:build integration

package chat

import (
	"slices"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/vipkv/vipkv/chaos/suite/browsertest"
)

// fits checks that nothing on a phone's page reaches beyond the screen, and takes a picture.
func fits(t *testing.T, b *browsertest.Browser, picture string) {
	t.Helper()
	b.Picture(picture)
	const beyond = `[...document.querySelectorAll("body *")].filter(e => e.getBoundingClientRect().right > 390).map(e => e.outerHTML)`
	if got := browsertest.Eval[[]string](b, beyond); len(got) > 0 {
		t.Errorf("%s: too wide: %.200q", picture, got)
	}
}

// Ada has a desktop, and Bob has a phone.
func TestIntegrationPrivateRoomAndDirectMessagesThroughAKill(t *testing.T) {
	cluster, url := start(t)
	ada, bob := browsertest.Start(t), browsertest.Start(t)
	bob.Do(chromedp.EmulateViewport(390, 844, chromedp.EmulateMobile, chromedp.EmulateTouch))
	ada.Open(url + "/?tenant=acme&user=Ada")
	bob.Open(url + "/?tenant=acme&user=Bob")
	sees(ada, "Welcome to acme!")
	shows(bob, "#rooms .unread", "1") // the list hides the room, so nothing is read

	// A private room, in which Bob sees what is sent from his invitation on.
	ada.Do(chromedp.Click("#show-create"), chromedp.Click("#private"), chromedp.SendKeys("#new-room", "Surprise party\r"))
	shows(ada, "#messages", "Ada opened the room.")
	say(ada, "Before Bob.")
	sees(ada, "Before Bob.")
	ada.Do(chromedp.Click("#show-members"), chromedp.SendKeys("#guest", "Bob\r"))
	shows(ada, "#member-list", "Bob")
	ada.Picture("chat-members")
	ada.Do(chromedp.Click("#members [formmethod]"))
	long := "https://example.com/" + strings.Repeat("cake", 20) + "?a=1&b=2"
	links := "See " + long + ", (https://example.com/a_(b)). Not javascript:alert(1), https://a.example@b.example or <a href=x>this</a>."
	say(ada, links)
	shows(ada, ".receipt", "Sent")
	shows(bob, "#rooms a:first-child .unread", "1") // the invitation does not count
	shows(bob, "#rooms a:first-child", "Ada: See")
	fits(t, bob, "phone-list")
	enter(bob, "Surprise party")
	sees(bob, links)
	shows(ada, ".receipt", "Read by Bob")
	if got := browsertest.Eval[[]string](bob, stored); len(got) != 1 {
		t.Errorf("Bob sees %q", got)
	}
	got := browsertest.Eval[[]string](bob, `[...document.querySelectorAll("#messages a")].map(a => a.href + " " + a.rel)`)
	if want := []string{long + " noopener noreferrer", "https://example.com/a_(b) noopener noreferrer"}; !slices.Equal(got, want) {
		t.Errorf("the links: %q", got)
	}
	say(bob, "The password is hunter2.")
	sees(ada, "The password is hunter2.")

	// The leader dies. A recall, a message and its receipt still arrive.
	leader, err := cluster.LeaderOf(t.Context(), "acme", []byte("assistant")) // the tenant's data lies in one range
	check(t, err)
	shows(bob, ".receipt", "Read by Ada")
	bob.Do(chromedp.Click("#messages li:last-child .text"))
	fits(t, bob, "phone-room")
	bob.Do(chromedp.Click("#messages li:last-child .recall"))
	fits(t, bob, "phone-recall")
	check(t, cluster.Kill(leader))
	bob.Do(chromedp.Click("#yes"))
	say(ada, "What was that?")
	for _, b := range []*browsertest.Browser{ada, bob} {
		sees(b, "What was that?")
		shows(b, "#messages", "This message was recalled.")
		if browsertest.Eval[bool](b, `document.body.textContent.includes("hunter2")`) {
			t.Error("the recalled text is still on the page")
		}
	}
	shows(ada, "#messages li:last-child .receipt", "Read by Bob")
	private := browsertest.Eval[string](ada, "location.hash")

	// Reactions, a new title, typing and mute.
	for _, b := range []*browsertest.Browser{ada, bob} {
		browsertest.Eval[bool](b, `document.querySelector("#messages li:last-child .actions .react").click(); true`)
	}
	shows(ada, ".reactions", "👍 2")
	ada.Do(chromedp.Click("#show-members"), chromedp.Click("#show-rename"), chromedp.SendKeys("#new-title", "Garden party\r"))
	shows(bob, "#title", "Garden party")
	shows(bob, "#messages", "Ada renamed the room.")
	ada.Do(chromedp.SendKeys("#text", "Bring"))
	shows(bob, "#typing", "Ada is typing")
	fits(t, bob, "phone-reactions")
	bob.Do(chromedp.Click(".reactions button"))
	shows(ada, ".reactions", "👍 1")
	bob.Do(chromedp.Click("#mute"))
	shows(bob, "#mute", "Unmute")
	bob.Do(chromedp.Click("#back"))
	shows(bob, "#rooms .muted", "Garden party")
	say(ada, "Bring a hat.")
	shows(bob, "#rooms .muted .unread", "1")
	bob.Wait(patience, `document.title === "(1) VIPKV chat"`) // of general
	enter(bob, "Garden party")

	// A direct message.
	bob.Do(chromedp.Click("#back"), chromedp.Click("#show-direct"), chromedp.SendKeys("#other", "Ada\r"))
	shows(bob, "#messages", "Bob started the conversation.")
	say(bob, "Just between us.")
	shows(bob, ".receipt", "Sent")
	shows(ada, "#rooms", "Bob: Just between us.")
	ada.Picture("chat-private")
	enter(ada, "Bob")
	shows(bob, ".receipt", "Read")
	fits(t, bob, "phone-direct")
	direct := browsertest.Eval[string](ada, "location.hash")

	// Bob leaves the private room.
	bob.Do(chromedp.Click("#back"))
	enter(bob, "Garden party")
	bob.Do(chromedp.Click("#show-members"))
	shows(bob, "#member-list", "Ada")
	fits(t, bob, "phone-members")
	bob.Do(chromedp.Click("#leave"), chromedp.Click("#yes"))
	shows(ada, "#rooms", "Bob left.")
	bob.Wait(patience, `document.querySelectorAll("#rooms a").length === 2`)

	// A third user finds neither room, even with its link.
	for _, hash := range []string{private, direct} {
		bob.Open("about:blank")
		bob.Open(url + "/?tenant=acme&user=Eve" + hash)
		shows(bob, "main", "You are not in this room.")
		if n := browsertest.Eval[int](bob, `document.querySelectorAll("#rooms a, #messages li, #member-list li").length`); n != 1 {
			t.Errorf("Eve has more than general: %s", browsertest.Eval[string](bob, "document.body.textContent"))
		}
	}
	bob.Do(chromedp.Click("#back"), chromedp.Click("#show-browse"))
	shows(bob, "#directory", "general")
	fits(t, bob, "phone-browse")
	if n := browsertest.Eval[int](bob, `document.querySelectorAll("#directory li").length`); n != 1 {
		t.Errorf("Eve finds %s", bob.Text("#directory"))
	}
	if faults := append(ada.Faults(), bob.Faults()...); len(faults) > 0 {
		t.Errorf("%q", faults)
	}
}
