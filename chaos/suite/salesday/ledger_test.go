//go:build linux

package salesday_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/vipkv/vipkv/chaos/measure"
	"github.com/vipkv/vipkv/proto/rpcerr"
)

// send is one call that sends a message.
type send struct {
	room  int
	seq   uint64 // as acknowledged
	err   error
	ended time.Time
}

// message is a record of a room. Its body names the send that has made it.
type message struct {
	seq  uint64
	send int // index in ledger.sends
}

// inbox has the messages that an online user has received, by room and in the order of arrival.
type inbox map[int][]message

// ledger has what the crowd has sent, what was read back afterwards, and what was delivered.
type ledger struct {
	sends     []send
	stored    [][]message      // by room
	delivered map[string]inbox // by user, with an entry for each of the user's rooms
}

// check returns a text for each violation.
func (l ledger) check() (found []string) {
	report := func(format string, args ...any) { found = append(found, fmt.Sprintf(format, args...)) }
	seqs := make([][]uint64, len(l.sends))
	for room, messages := range l.stored {
		for _, m := range messages {
			if m.send < 0 || m.send >= len(l.sends) || l.sends[m.send].room != room {
				report("message %d of room %d was never sent there", m.seq, room)
				continue
			}
			seqs[m.send] = append(seqs[m.send], m.seq)
		}
	}
	for i, s := range l.sends {
		switch o, at := measure.OutcomeOf(s.err), seqs[i]; {
		case (o == measure.Shed || o == measure.Failed) && len(at) > 0:
			report("%s send %d has taken effect, as %v of room %d: %v", o, i, at, s.room, s.err)
		case len(at) > 1:
			report("send %d is doubled, as %v of room %d", i, at, s.room)
		case o == measure.Served && !slices.Contains(at, s.seq):
			report("send %d is lost: it was acknowledged as %d of room %d, and is stored as %v", i, s.seq, s.room, at)
		}
	}
	for user, rooms := range l.delivered {
		for room, got := range rooms {
			if want := l.stored[room]; !slices.Equal(got, want) {
				report("the %d messages delivered to %s differ from the %d of room %d", len(got), user, len(want), room)
			}
		}
	}
	return found
}

func TestLedgerFindsEachViolation(t *testing.T) {
	throttled, ambiguous := rpcerr.Overloaded("busy", 0), rpcerr.Ambiguous("no answer")
	sends := []send{{seq: 1}, {err: throttled}, {err: fmt.Errorf("%w: %w", ambiguous, throttled)}, {err: errors.New("no leader")}}
	for name, c := range map[string]struct {
		stored, delivered []message // delivered is nil if it equals stored
		want              string
	}{
		"only the served send is stored":     {stored: []message{{1, 0}}},
		"a throttled retry may be stored":    {stored: []message{{1, 0}, {2, 2}}},
		"a shed send is stored":              {stored: []message{{1, 0}, {2, 1}}, want: "shed send 1 has taken effect"},
		"a failed send is stored":            {stored: []message{{1, 0}, {2, 3}}, want: "failed send 3 has taken effect"},
		"a served send is missing":           {want: "send 0 is lost"},
		"a served send has another number":   {stored: []message{{2, 0}}, want: "send 0 is lost"},
		"an unknown send is stored twice":    {stored: []message{{1, 0}, {2, 2}, {3, 2}}, want: "send 2 is doubled"},
		"a message comes from nowhere":       {stored: []message{{1, 0}, {2, 9}}, want: "never sent"},
		"a message is not delivered":         {[]message{{1, 0}}, []message{}, "delivered to ada"},
		"a message is delivered twice":       {[]message{{1, 0}}, []message{{1, 0}, {1, 0}}, "delivered to ada"},
		"messages are delivered out of turn": {[]message{{1, 0}, {2, 2}}, []message{{2, 2}, {1, 0}}, "delivered to ada"},
	} {
		if c.delivered == nil {
			c.delivered = c.stored
		}
		found := ledger{sends, [][]message{c.stored}, map[string]inbox{"ada": {0: c.delivered}}}.check()
		if got := strings.Join(found, "; "); (got == "") != (c.want == "") || !strings.Contains(got, c.want) {
			t.Errorf("%s: found %q, want %q", name, got, c.want)
		}
	}
}
