package bubble_test

import (
	"testing"
	"time"

	"github.com/vipkv/vipkv/kv/client"
)

// The slow answer to a Put sets a client's estimate of the cluster's time back. Its next Retain had an older id than
// an earlier Retain, so it was acknowledged and ignored. The stream then lost records that it should have kept.
func TestAcknowledgedRetainIsNotIgnored(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		w, acme, _ := quiet(t, 1)
		defer func() { must(t, w.Close()) }()
		ctx := t.Context()
		_, err := acme.Append(ctx, "s", []client.Record{{Body: []byte("x")}}, client.AppendOptions{})
		must(t, err)
		w.Net.Delay(w.Addr(1), w.ClientAddr(), 300*time.Millisecond)
		put := make(chan error)
		go func() {
			_, err := acme.Put(ctx, []byte("k"), nil, client.PutOptions{})
			put <- err
		}()
		w.sleep(100 * time.Millisecond)
		w.Net.Delay(w.Addr(1), w.ClientAddr(), 0)
		must(t, acme.Retain(ctx, "s", time.Minute))
		must(t, <-put)
		must(t, acme.Retain(ctx, "s", 0)) // for ever
		h, err := acme.Head(ctx, "s")
		if err != nil || h.Keep != 0 {
			t.Errorf("after Retain(1m) and then Retain(0), the stream keeps records for %s: %v", h.Keep, err)
		}
	})
}
