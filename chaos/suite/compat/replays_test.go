package compat_test

import (
	"testing"
	"time"

	"github.com/vipkv/vipkv/kv/client"
)

const replayedStream = "replayed"

// addReplayed leaves a record that has the time of its erasure, and a later one of the same sender.
func addReplayed(t *testing.T, user *client.Client) {
	_, err := user.Import(t.Context(), replayedStream, []client.Record{
		{Body: []byte("erased"), Sender: "returned", OriginalTime: time.Unix(1_500_000_000, 0)},
		{Body: []byte("spared"), Sender: "returned", OriginalTime: time.Unix(1_600_000_000, 0)}}, client.AppendOptions{})
	must(t, err)
	_, err = user.EraseUserBefore(t.Context(), "returned", time.Unix(1_550_000_000, 0), client.EraseOptions{TrustTime: true})
	must(t, err)
}

func checkReplayed(t *testing.T, user *client.Client) {
	page, err := user.Read(t.Context(), replayedStream, client.ReadOptions{})
	if r := page.Records; err != nil || len(r) != 2 || r[0].State != client.RecordRedacted || r[0].Sender != "" || string(r[1].Body) != "spared" {
		t.Errorf("after a replayed erasure, the stream has %+v, %v", page, err)
	}
}
