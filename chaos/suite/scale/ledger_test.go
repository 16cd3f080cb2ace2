package scale

import (
	"testing"
	"time"
)

func TestLedgerWantsEachMessageOnceAndInOrder(t *testing.T) {
	began, ada := time.Unix(1000, 0), copyOf{"ada", "room"}
	early, late := messageOf(2, newBody(began)), messageOf(3, newBody(began.Add(time.Second)))
	for name, received := range map[string][]message{
		"right": {early, late}, "none": nil, "lost": {late}, "twice": {early, late, late}, "swapped": {late, early},
		"other body": {early, messageOf(3, newBody(began.Add(time.Second)))},
	} {
		var l ledger
		l.expect(ada, late)
		l.expect(ada, early)
		for _, m := range received {
			l.receive(ada, m, began.Add(3*time.Second))
		}
		took, err := l.check(began.Add(time.Second))
		if (err == nil) != (name == "right") || err == nil && took != 2*time.Second {
			t.Errorf("%s: %v, %v", name, took, err)
		}
	}
}
