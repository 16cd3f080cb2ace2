package ledger

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// An event is an acknowledgement (+) or an arrival (-), with a number and a body. Each takes a millisecond.
func TestLedgerWantsEachMessageOnceAndInOrder(t *testing.T) {
	for events, want := range map[string]string{
		"+3b +2a -2a -3b":     "[3 4] 0 <nil>",
		"-2a +2a":             "[1] 0 <nil>",
		"+2a -2a -2a":         "[2] 1 <nil>",
		"+2a -2a -3b":         "[2] 1 <nil>",
		"+2a +3b":             "not delivered",
		"+2a +3b -3b":         "not delivered",
		"+2a +3b -3b -2a":     "not delivered",
		"+2a -2a +2b":         "not delivered",
		"+2a +2b -2b":         "two sends",
		"+2a +4c -2a -4c":     "right after message 2",
		"+2a +3b -2a -3other": "another body",
	} {
		synctest.Test(t, func(t *testing.T) {
			var l Ledger[string]
			began := time.Now()
			for e := range strings.FieldsSeq(events) {
				<-time.After(time.Millisecond)
				if number, body := uint64(e[1]-'0'), []byte(e[2:]); e[0] == '+' {
					l.Acknowledged("room", number, body, began)
				} else {
					l.Received("room", number, body)
				}
			}
			r, err := l.Take()
			got := fmt.Sprint(r.Millis(began), r.Surplus, err)
			if !strings.Contains(got, want) || l.Complete() == (want == "not delivered") || r.Millis(time.Now()) != nil {
				t.Errorf("%s: got %s, want %s", events, got, want)
			}
		})
	}
}
