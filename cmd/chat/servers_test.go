package main

import (
	"slices"
	"testing"
)

// Two servers share nothing but the cluster. Each gets only the messages of its own users.
func TestTwoServersDeliverEachOthersMessages(t *testing.T) {
	one := start(t)
	two := one.anotherServer()
	room := ask[string](one, "create-private", request{User: "Ada", Name: "plans", ID: "1"})
	ada, bob, cy := one.open(request{User: "Ada"}), two.open(request{User: "Bob"}), two.open(request{User: "Cy"})
	for _, p := range []page{ada, bob, cy} {
		p.until(isSync)
	}
	gets := func(p page, want ...string) {
		t.Helper()
		var got []string
		for len(got) < len(want) {
			for _, u := range p.until(isSync).Updates {
				if got = append(got, lines(u.Messages)...); u.Left {
					got = append(got, "(left)")
				}
			}
		}
		if !slices.Equal(got, want) {
			t.Fatalf("got %q, want %q", got, want)
		}
	}
	one.say("Ada", room, "before")
	one.do("invite", request{User: "Ada", Room: room, Name: "Bob"})
	two.say("Bob", room, "hello")
	one.say("Ada", room, "welcome")
	gets(bob, "Bob: hello", "Ada: welcome")
	two.do("leave", request{User: "Bob", Room: room})
	one.say("Ada", room, "after")
	gets(ada, "Ada: before", "Bob: hello", "Ada: welcome", "Ada: after")

	two.do("direct", request{User: "Cy", Name: "Bob"})
	gets(bob, "(left)", "Cy started the conversation.")
	gets(cy, "Cy started the conversation.")
	if calls := len(one.cluster.Calls("Subscribe")); calls != 3 {
		t.Errorf("three pages have started %d watches", calls)
	}
}
