package online

import (
	"math"
	"testing"
	"testing/synctest"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// The conversations last changed at 5, and the present is 10.
func TestAUserWhoHasMissedNothingResumes(t *testing.T) {
	const resumed = "[1] sync 6 unchanged [room]"
	for _, c := range []struct {
		name, since string
		during      *vipkvpb.Change // applied during the read
		want        []string        // with the message 8, which the feed applies after the read
	}{
		{"nothing new", "ada@6", nil, []string{resumed, "[1] room 8"}},
		{"a message to others", "ada@6", message("other", 9), []string{resumed, "[1] room 8"}},
		{"a message before the read", "ada@4", nil, []string{"[1] sync 10"}},
		{"a message during the read", "ada@6", message("room", 7), []string{"[1] sync 10"}},
		{"a join during the read", "ada@6", joins("ada", "new", 7), []string{"[1] sync 10"}},
		{"another user's token", "bob@6", nil, []string{"[1] sync 10"}},
		{"a token from the future", "ada@11", nil, []string{"[1] sync 10"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				proceed := make(chan struct{})
				w.read = func(string) []*vipkvpb.Conversation {
					<-proceed
					return []*vipkvpb.Conversation{in("hidden", 1, 5), in("room", 1, 5)}
				}
				call := w.open(0)
				if err := call.Start(w.Context(), &vipkvpb.WatchStart{Id: 1, Since: []byte(c.since)}, "ada", nil); err != nil {
					w.Fatal(err)
				}
				if synctest.Wait(); c.during != nil {
					w.publish(c.during)
				}
				close(proceed)
				synctest.Wait()
				w.publish(message("room", 8))
				call.expect(c.want...)
			})
		})
	}
}

func TestTouchesOutlastTheirCounter(t *testing.T) {
	all := &touches{count: math.MaxUint32 - 2}
	all.note([]byte("before"))
	began := all.count
	for _, name := range []string{"a", "b", "c"} {
		if all.note([]byte(name)); !all.after(began, []byte(name)) || all.after(began, []byte("before")) {
			t.Errorf("at the count %d, the change of %q is missed, or an older one counts", all.count, name)
		}
	}
}
