package watch

import (
	"bytes"
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// A page of a round ends between a stream's records and its members. The next one has the members, or nothing.
func TestOrderedWatchWaitsForTheRestOfAStream(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pages := make(chan *internalpb.RoundResponse)
		hub := NewHub(Config{ClusterVersion: func() version.Version { return version.Members },
			Now: func(context.Context) (proto.Timestamp, error) { return 10, nil },
			Send: func(ctx context.Context, _ *mvcc.Command) (*mvcc.Response, error) {
				select {
				case page := <-pages:
					return &mvcc.Response{Message: page}, nil
				case <-ctx.Done():
					return nil, ctx.Err()
				}
			}})
		defer hub.Close()
		w, err := hub.WatchInOrder(t.Context(), 1, unmetered{})
		if err != nil {
			t.Fatal(err)
		}
		defer w.Close()
		// answer sends a page that ends in the given stream, or ends its round.
		answer := func(to uint64, endsIn, want string, changes ...*vipkvpb.Change) {
			t.Helper()
			page := &internalpb.RoundResponse{To: to, Changes: changes}
			if endsIn != "" {
				page.ResumeKey, page.ResumeVersion = keys.Routing(keys.StreamRecord(1, []byte(endsIn), 9)), to
			}
			pages <- page
			synctest.Wait()
			changes, resolved, err := w.Next(t.Context())
			var got []string
			for _, c := range changes {
				got = append(got, fmt.Sprintf("%s%d%.1s", c.Key, c.Version, strings.TrimPrefix(c.Kind.String(), "CHANGE_KIND_")))
			}
			if text := fmt.Sprint(got, uint64(resolved)); text != want || err != nil {
				t.Errorf("got %s, want %s: %v", text, want, err)
			}
		}
		change := func(kind vipkvpb.ChangeKind) func(string, uint64) *vipkvpb.Change {
			return func(stream string, version uint64) *vipkvpb.Change {
				return &vipkvpb.Change{Kind: kind, Key: []byte(stream), Version: version}
			}
		}
		record, member, cursor := change(vipkvpb.ChangeKind_CHANGE_KIND_APPEND), change(vipkvpb.ChangeKind_CHANGE_KIND_MEMBER),
			change(vipkvpb.ChangeKind_CHANGE_KIND_CURSOR)
		answer(20, "b", "[a11A] 10", record("a", 11), record("b", 12), record("b", 14))
		answer(20, "", "[b12M b12A b13M b14A b14C] 20", cursor("b", 14), member("b", 13), member("b", 12))
		answer(30, "b", "[] 20", record("b", 21))
		answer(30, "", "[b21A] 30")
	})
}

// The first of two ranges has no leader when the watch begins. Each has one record.
func TestOrderedWatchOutlastsARangeWithoutALeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		border := keys.StreamPrefix(1, []byte("m"))
		var elected, broken atomic.Bool
		var now atomic.Uint64
		hub := NewHub(Config{ClusterVersion: func() version.Version { return version.Members },
			Now: func(context.Context) (proto.Timestamp, error) { return proto.Timestamp(now.Add(10)), nil },
			Range: func(context.Context, []byte) (*internalpb.Descriptor, error) {
				return &internalpb.Descriptor{End: border}, nil
			},
			Send: func(ctx context.Context, cmd *mvcc.Command) (*mvcc.Response, error) {
				stream := "z"
				if bytes.Compare(cmd.Spans[0].Start, border) < 0 {
					stream = "a"
				}
				switch {
				case broken.Load():
					return nil, rpcerr.Integrity("a record is damaged")
				case !cmd.Round.LaterErasures:
					t.Error("the round does not ask for later erasures")
				case stream == "a" && !elected.Load():
					<-ctx.Done()
					return nil, ctx.Err()
				case cmd.Round.From > 10:
					<-time.After(time.Second)
					return &mvcc.Response{Message: &internalpb.RoundResponse{To: 20}}, nil
				}
				return &mvcc.Response{Message: &internalpb.RoundResponse{To: 20, Changes: []*vipkvpb.Change{{Key: []byte(stream), Version: 15}}}}, nil
			}})
		defer hub.Close()
		w, err := hub.WatchInOrder(t.Context(), 1, unmetered{})
		if err != nil {
			t.Fatal(err)
		}
		defer w.Close()
		afterAMinute := func(want string) {
			t.Helper()
			<-time.After(time.Minute)
			changes, resolved, err := w.Next(t.Context())
			got := fmt.Sprint(uint64(resolved), " ", err != nil)
			for _, c := range changes {
				got += " " + string(c.Key)
			}
			if got != want {
				t.Errorf("got %q, want %q: %v", got, want, err)
			}
		}
		afterAMinute("10 false z")
		elected.Store(true)
		afterAMinute("20 false a")
		broken.Store(true)
		afterAMinute("0 true")
	})
}
