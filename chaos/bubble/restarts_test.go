package bubble_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// The nodes are back so soon that the placement driver does not miss them.
func TestRestartsAndCrashesAreEvents(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		w := newWorld(t, 3, options(t))
		for _, step := range []struct {
			node  int
			crash bool
		}{{2, false}, {3, true}, {3, false}, {1, true}} {
			if step.crash {
				w.PowerLoss(step.node)
			} else {
				must(t, w.Stop(step.node))
			}
			must(t, w.Start(step.node))
			w.sleep(10 * time.Second)
		}
		admin := sure(w.Open(sure(w.AdminCredential())(t)))(t).Admin()
		var got []string
		for _, e := range sure(admin.ListEvents(t.Context(), &vipkvpb.ListEventsRequest{Kinds: []string{"node"}}))(t).Events {
			if strings.HasPrefix(e.Text, "restarted") {
				got = append(got, fmt.Sprint(e.NodeId, " ", e.Severity, " ", strings.Contains(e.Text, "after a crash")))
			}
		}
		if want := []string{"2 info false", "3 warning true", "3 info false", "1 warning true"}; !slices.Equal(got, want) {
			t.Errorf("the events are %q, want %q", got, want)
		}
		w.finish(50)
	})
}
