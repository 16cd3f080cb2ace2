package client_test

import (
	"math"
	"testing"
	"time"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/client/clienttest"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

func TestNegativeRetentionDoesNotMeanForever(t *testing.T) {
	cluster := clienttest.Start(t, 1)
	cl := open(t, cluster, client.Options{})
	for keep, want := range map[time.Duration]int64{
		-time.Millisecond: -1, -1: -1, 0: 0, 1: 1, time.Minute: 60_000, math.MaxInt64: math.MaxInt64/1_000_000 + 1,
	} {
		_ = cl.Retain(t.Context(), "s", keep) // only the request matters
		calls := cluster.Calls("Retain")
		if got := calls[len(calls)-1].Request.(*vipkvpb.RetainRequest).KeepMs; got != want {
			t.Errorf("%v was sent as %d ms, want %d", keep, got, want)
		}
	}
}
