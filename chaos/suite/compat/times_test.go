package compat_test

import (
	"testing"
	"time"

	"github.com/vipkv/vipkv/kv/client"
)

const importedStream = "imported"

// addImported imports two records with original times, of a sender who was never a member. Another stream gets one without a time.
func addImported(t *testing.T, user *client.Client) {
	_, err := user.Import(t.Context(), importedStream, []client.Record{
		{ClientID: "a", Body: []byte("old"), Sender: "visitor", OriginalTime: time.Unix(1_500_000_000, 0)},
		{ClientID: "b", Body: []byte("newer"), Sender: "visitor", OriginalTime: time.Unix(1_600_000_000, 0)}}, client.AppendOptions{})
	must(t, err)
	_, err = user.Import(t.Context(), importedStream+"/untimed", []client.Record{{Body: []byte("hi"), Sender: "passer-by"}}, client.AppendOptions{})
	must(t, err)
	_, err = user.Redact(t.Context(), importedStream, 1)
	must(t, err)
}

func checkImported(t *testing.T, user *client.Client) {
	page, err := user.Read(t.Context(), importedStream, client.ReadOptions{Until: time.Unix(1_550_000_000, 0)})
	if err != nil || len(page.Records) != 1 || page.Records[0].OriginalTime.Unix() != 1_500_000_000 || !page.Head.OriginalTimes {
		t.Errorf("a read by original time is answered %+v, %v", page, err)
	}
	if erased, err := user.EraseUser(t.Context(), "visitor", client.EraseOptions{}); err != nil || erased.Records != 2 {
		t.Errorf("the erasure of an imported sender has found %+v, %v", erased, err)
	}
}
