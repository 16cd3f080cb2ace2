package bubble_test

import (
	"testing"
	"time"

	"github.com/vipkv/vipkv/kv/client"
)

// A phone sends a message, and again after half an hour. Meanwhile the leader has lost its power, and the tenant's
// default retention has truncated the message.
func TestOfflinePhoneAndDefaultRetention(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: three nodes run for half an hour of virtual time")
	}
	inBubble(t, func(t *testing.T) {
		w, acme, _ := quiet(t, 3)
		defer func() { must(t, w.Close()) }()
		ctx := t.Context()
		admin, err := w.Admin(ctx)
		must(t, err)
		must(t, admin.SetTenantRetention(ctx, "acme", 5*time.Minute))
		message := []client.Record{{ClientID: "m-1", ClientIDTime: time.Now().Add(-48 * time.Hour), Body: []byte("hi")}}
		remember := client.AppendOptions{Remember: 7 * 24 * time.Hour}
		for _, name := range []string{"default", "forever", "longer"} {
			_, err := acme.Append(ctx, name, message, remember)
			must(t, err)
		}
		must(t, acme.Retain(ctx, "forever", 0))
		must(t, acme.Retain(ctx, "longer", 24*time.Hour))
		_, _, err = acme.Add(ctx, []byte("sent"), 7, client.NumberOptions{TTL: time.Minute})
		must(t, err)
		leader := w.leader()
		w.PowerLoss(leader)
		w.sleep(10 * time.Second)
		must(t, w.Start(leader))
		w.sleep(28 * time.Minute)
		_, err = acme.Append(ctx, "default", []client.Record{{Body: []byte("recent")}}, client.AppendOptions{})
		must(t, err)
		w.sleep(4 * time.Minute)
		for name, floor := range map[string]uint64{"default": 2, "forever": 1, "longer": 1} {
			if h, err := acme.Head(ctx, name); err != nil || h.FloorSeq != floor {
				t.Errorf("%s: %+v, %v; want the floor %d", name, h, err, floor)
			}
			if done, err := acme.Append(ctx, name, message, remember); err != nil || !done.Duplicate || done.FirstSeq != 1 {
				t.Errorf("%s, sent again: %+v, %v", name, done, err)
			}
		}
		if n, _, err := acme.Add(ctx, []byte("sent"), 1, client.NumberOptions{TTL: time.Minute}); err != nil || n != 1 {
			t.Errorf("the expired counter: %d, %v", n, err)
		}
	})
}
