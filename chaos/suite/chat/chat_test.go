//go:build integration

package chat

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/vipkv/vipkv/chaos/observe"
	"github.com/vipkv/vipkv/chaos/proc"
	"github.com/vipkv/vipkv/chaos/suite/browsertest"
)

const (
	patience = 2 * time.Minute
	// stored is an expression for the texts of the messages that have come back from the cluster.
	stored = `[...document.querySelectorAll("#messages li:not(.pending) .text")].map(e => e.textContent)`
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// start runs a cluster and the application, and returns the application's URL.
func start(t *testing.T) (*proc.Cluster, string) {
	dir := t.TempDir()
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(proc.Logs(dir))
		}
	})
	out, err := exec.Command("go", "build", "-o", dir+"/", "../../../cmd/vipkv", "../../../cmd/chat").CombinedOutput()
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	cluster, err := proc.New(t.Context(), proc.Options{Binary: filepath.Join(dir, "vipkv"), Dir: dir})
	check(t, err)
	t.Cleanup(func() { check(t, cluster.Close()) })
	script := filepath.Join(dir, "assistant.sh")
	check(t, os.WriteFile(script, []byte(`echo "You said: $(tail -n 1 | cut -d ' ' -f 3-)"`), 0o600))
	addrs, err := proc.FreeAddresses(1)
	check(t, err)
	app, err := proc.Spec{Binary: filepath.Join(dir, "chat"), Log: filepath.Join(dir, "chat.log"), Args: []string{
		"-endpoints", strings.Join(cluster.Endpoints(), ","), "-admin-credential", cluster.AdminFile,
		"-port", strings.TrimPrefix(addrs[0], "127.0.0.1:"), "-assistant", "sh '" + script + "'", "-node-pid", "4194305"}}.Start()
	check(t, err)
	t.Cleanup(func() { check(t, app.Kill()) })
	if !observe.Poll(t.Context(), patience, func() bool { return observe.Listens(t.Context(), addrs[0]) }) {
		t.Fatal("the application does not listen")
	}
	return cluster, "http://" + addrs[0]
}

func say(b *browsertest.Browser, text string) {
	browsertest.Eval[bool](b, fmt.Sprintf(
		`document.querySelector("#text").value = %q; document.querySelector("#send").click(); true`, text))
}

func sees(b *browsertest.Browser, text string) {
	b.Wait(patience, fmt.Sprintf("%s.includes(%q)", stored, text))
}

// shows waits until a visible element that matches a selector contains a text.
func shows(b *browsertest.Browser, selector, text string) {
	b.Wait(patience, fmt.Sprintf("[...document.querySelectorAll(%q)].some(e => e.checkVisibility() && e.innerText.includes(%q))", selector, text))
}

// enter opens a room from the list.
func enter(b *browsertest.Browser, name string) {
	link := fmt.Sprintf(`[...document.querySelectorAll("#rooms .name")].find(e => e.textContent === %q)`, name)
	b.Wait(patience, link)
	browsertest.Eval[bool](b, link+".click(); true")
	shows(b, "#title", name)
}

func TestIntegrationTwoBrowsersChatThroughAKill(t *testing.T) {
	cluster, url := start(t)
	ada, bob := browsertest.Start(t), browsertest.Start(t)
	ada.Open(url)
	ada.Wait(patience, `!document.querySelector("#join").hidden`)
	ada.Picture("chat-join")
	ada.Do(chromedp.SendKeys("#user", "Ada\r"))
	bob.Open(url + "/?tenant=acme&user=Bob")
	sees(bob, "Welcome to acme!")
	sees(ada, "Welcome to acme!")

	const each = 30 // together more than a page of history
	want := map[string][]string{}
	for i := range each {
		if i == each/3 {
			sees(bob, fmt.Sprint("Ada ", i-2))
			leader, err := cluster.LeaderOf(t.Context(), "acme", []byte("read/")) // the tenant's data lies in one range
			check(t, err)
			check(t, cluster.Kill(leader))
		}
		for name, b := range map[string]*browsertest.Browser{"Ada": ada, "Bob": bob} {
			want[name] = append(want[name], fmt.Sprint(name, " ", i))
			say(b, want[name][i])
		}
	}
	for _, b := range []*browsertest.Browser{ada, bob} {
		b.Wait(patience, fmt.Sprintf(`%s.length > %d && !document.querySelector(".pending")`, stored, 2*each))
	}
	all := browsertest.Eval[[]string](ada, stored)
	if other := browsertest.Eval[[]string](bob, stored); !slices.Equal(all, other) {
		t.Errorf("the browsers differ:\n%q\n%q", all, other)
	}
	for name, sent := range want {
		got := slices.DeleteFunc(slices.Clone(all), func(text string) bool { return !strings.HasPrefix(text, name) })
		if !slices.Equal(got, sent) {
			t.Errorf("the messages of %s: %q", name, got)
		}
	}

	// Another room, unread counts, markup, an edit and the assistant.
	ada.Do(chromedp.Click("#show-create"), chromedp.SendKeys("#new-room", "launch\r"))
	shows(ada, "#messages", "Ada opened the room.")
	bob.Do(chromedp.Click("#show-browse"))
	shows(bob, "#directory", "launch")
	bob.Picture("chat-browse")
	bob.Do(chromedp.Click("#directory li:last-child button"))
	shows(bob, "#messages", "Ada opened the room.")
	enter(bob, "general")
	const markup = `<script>alert(1)</script><img src=x onerror="alert(2)"> $(echo run)`
	say(ada, markup)
	say(ada, "We ship on Fryday.")
	bob.Wait(patience, `document.querySelector("#rooms .unread")?.textContent === "2"`)
	bob.Picture("chat-unread")
	enter(bob, "launch")
	sees(bob, markup)
	sees(ada, "We ship on Fryday.")
	browsertest.Eval[bool](ada, `document.querySelector("#messages li:last-child .edit").click(); true`)
	say(ada, "We ship on Friday.")
	sees(bob, "We ship on Friday.")
	say(bob, "@assistant "+markup)
	sees(ada, "You said: "+markup)
	if browsertest.Eval[bool](ada, `document.querySelector("#messages :is(script, img)") !== null`) {
		t.Error("a message has become markup")
	}
	ada.Picture("chat")

	// A new page finds the history and what was read. Another tenant finds neither.
	sees(bob, "You said: "+markup)
	bob.Open(url + "/?tenant=acme&user=Bob")
	bob.Wait(patience, stored+`.length === 50 && !document.querySelector("#rooms .unread")`)
	bob.Do(chromedp.Click("#older"))
	sees(bob, "Welcome to acme!")
	if again := browsertest.Eval[[]string](bob, stored); !slices.Equal(again, all) {
		t.Errorf("the history differs:\n%q\n%q", again, all)
	}
	bob.Open(url + "/?tenant=globex&user=Bob")
	sees(bob, "Welcome to globex!")
	if got := browsertest.Eval[[]string](bob, stored); len(got) != 1 || strings.Contains(bob.Text("#rooms"), "launch") {
		t.Errorf("the other tenant sees %q in %q", got, bob.Text("#rooms"))
	}
	if got := browsertest.Eval[[]string](ada, stored); len(got) != 4 {
		t.Errorf("the assistant must answer once: %q", got)
	}
	if faults := append(ada.Faults(), bob.Faults()...); len(faults) > 0 {
		t.Errorf("%q", faults)
	}
}
