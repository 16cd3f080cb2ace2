package replica

import (
	"strings"
	"testing"
	"testing/cryptotest"

	"github.com/cockroachdb/datadriven"
)

func TestShortLogsAreTruncatedWithoutSnapshots(t *testing.T) {
	cryptotest.SetGlobalRandom(t, 1)
	w := newWorld()
	// after runs the commands of a story, and checks the length of the leader's log a while later.
	after := func(least, most uint64, lines ...string) {
		t.Helper()
		for _, line := range append(lines, "tick n=30") {
			cmd, args, err := datadriven.ParseLine(line)
			if err != nil {
				t.Fatal(err)
			}
			story{w, t, &datadriven.TestData{Cmd: cmd, CmdArgs: args}}.commands()[cmd]()
			w.collect()
		}
		l := w.stores[1].core(2).replicas[2].log
		if n := l.last - l.truncated.Index; n < least || n > most {
			t.Fatalf("the log has %d entries, want %d to %d", n, least, most)
		}
	}
	put := "put store=1 key=k value=" + strings.Repeat("v", 1000)
	after(50, 51, "stores n=3", "range id=2 replicas=(1,2,3) start=a", "campaign store=1", put+" n=50")
	after(0, 2, put+" n=20")
	after(200, 202, "put store=1 key=k value=tiny n=200")
	after(200, 402, "cut store=3", put+" n=200")
	after(0, 2, "heal")
	after(200, 202, "crash store=3 keep=0", put+" n=200")
	after(0, 2, "restart store=3")
	if strings.Contains(w.out.String(), "snapshot") || w.stores[3].data() != w.stores[1].data() {
		t.Errorf("the follower has not caught up from the log:\n%s", w.out.String())
	}
}
