//go:build integration

package chat

import (
	"os"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/vipkv/vipkv/chaos/suite/browsertest"
)

// The manual's picture shows a private room with reactions and a receipt, and an unread direct message.
func TestPictureOfTheManual(t *testing.T) {
	if os.Getenv("VIPKV_PICTURES") == "" {
		t.Skip("needs a directory in VIPKV_PICTURES")
	}
	_, url := start(t)
	ada, bob := browsertest.Start(t), browsertest.Start(t)
	ada.Do(chromedp.EmulateViewport(1100, 720))
	ada.Open(url + "/?tenant=acme&user=Ada")
	bob.Open(url + "/?tenant=acme&user=Bob")
	sees(ada, "Welcome to acme!")
	sees(bob, "Welcome to acme!")
	ada.Do(chromedp.Click("#show-create"), chromedp.Click("#private"), chromedp.SendKeys("#new-room", "Garden party\r"))
	shows(ada, "#messages", "Ada opened the room.")
	ada.Do(chromedp.Click("#show-members"), chromedp.SendKeys("#guest", "Bob\r"))
	shows(ada, "#member-list", "Bob")
	ada.Do(chromedp.Click("#members [formmethod]"))
	enter(bob, "Garden party")

	send := func(from *browsertest.Browser, text string, likedBy ...*browsertest.Browser) {
		say(from, text)
		sees(ada, text)
		sees(bob, text)
		for _, b := range likedBy {
			browsertest.Eval[bool](b, `document.querySelector("#messages li:last-child .actions .react").click(); true`)
			shows(ada, "#messages li:last-child .reactions", "👍")
		}
	}
	send(ada, "Saturday will be sunny. Shall we start at four?", bob)
	send(bob, "Four is good. I will bring the lemon cake 🍋", ada)
	send(bob, "Do we have enough chairs?")
	send(ada, "Twelve, and the bench under the apple tree.")
	shows(ada, "#messages li:last-child .receipt", "Read by Bob")

	bob.Open("about:blank")
	bob.Open(url + "/?tenant=acme&user=Mia")
	sees(bob, "Welcome to acme!")
	bob.Do(chromedp.Click("#show-direct"), chromedp.SendKeys("#other", "Ada\r"))
	shows(bob, "#messages", "Mia started the conversation.")
	say(bob, "Lunch at one?")
	shows(ada, "#rooms", "Mia: Lunch at one?")
	ada.Picture("chat-manual")
}
