package chat

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/vipkv/vipkv/proto/rpcerr"
)

func TestLedgerFindsEachViolation(t *testing.T) {
	throttled, ambiguous := rpcerr.Overloaded("busy", 0), rpcerr.Ambiguous("no answer")
	sends := []Send{{Room: "a", Seq: 1}, {Room: "a", Err: throttled}, {Room: "a", Err: fmt.Errorf("%w: %w", ambiguous, throttled)},
		{Room: "a", Err: errors.New("no leader")}}
	for name, c := range map[string]struct {
		stored, delivered []message // delivered is nil if it equals stored
		want              string
	}{
		"only the served send is stored":     {stored: []message{{1, "0"}}},
		"a throttled retry may be stored":    {stored: []message{{1, "0"}, {2, "2"}}},
		"a shed send is stored":              {stored: []message{{1, "0"}, {2, "1"}}, want: "shed send 1 has taken effect"},
		"a failed send is stored":            {stored: []message{{1, "0"}, {2, "3"}}, want: "failed send 3 has taken effect"},
		"a served send is missing":           {want: "send 0 is lost"},
		"a served send has another number":   {stored: []message{{2, "0"}}, want: "send 0 is lost"},
		"an unknown send is stored twice":    {stored: []message{{1, "0"}, {2, "2"}, {3, "2"}}, want: "send 2 is doubled"},
		"a served send is stored twice":      {stored: []message{{1, "0"}, {2, "0"}}, want: "send 0 is doubled"},
		"a welcome comes late":               {stored: []message{{1, "0"}, {2, welcome}}, want: "never sent"},
		"a message comes from nowhere":       {stored: []message{{1, "0"}, {2, "9"}}, want: "never sent"},
		"a message is not delivered":         {[]message{{1, "0"}}, []message{}, "delivered to ada"},
		"a message is delivered twice":       {[]message{{1, "0"}}, []message{{1, "0"}, {1, "0"}}, "delivered to ada"},
		"messages are delivered out of turn": {[]message{{1, "0"}, {2, "2"}}, []message{{2, "2"}, {1, "0"}}, "delivered to ada"},
	} {
		if c.delivered == nil {
			c.delivered = c.stored
		}
		l := Ledger{sends: sends, stored: map[string][]message{"a": c.stored}, delivered: map[reader][]message{{"ada", "a"}: c.delivered}}
		if got := strings.Join(l.Violations(), "; "); (got == "") != (c.want == "") || !strings.Contains(got, c.want) {
			t.Errorf("%s: found %q, want %q", name, got, c.want)
		}
	}
}
