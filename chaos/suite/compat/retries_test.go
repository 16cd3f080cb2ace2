package compat_test

import (
	"testing"

	"github.com/vipkv/vipkv/kv/client"
)

// retriedAppend is an append whose stream was deleted since.
type retriedAppend struct {
	ID       client.RequestID
	FirstSeq uint64
}

func sendRetried(t *testing.T, c *client.Client, id client.RequestID) client.Appended {
	done, err := c.Append(t.Context(), "retried", []client.Record{{ClientID: "once"}}, client.AppendOptions{RequestID: id})
	must(t, err)
	return done
}

// addRetried leaves two deleted streams of one name: tags, old epochs, receipts, and the event of a stream made again.
func (f filler) addRetried() (appends []retriedAppend) {
	for range 2 {
		for range 2 { // the second is a duplicate, and gets a receipt
			id, err := f.c.NewRequestID(f.t.Context())
			must(f.t, err)
			appends = append(appends, retriedAppend{id, sendRetried(f.t, f.c, id).FirstSeq})
		}
		_, err := f.c.DeleteStream(f.t.Context(), "retried", nil)
		must(f.t, err)
	}
	return appends
}

func checkRetried(t *testing.T, c *client.Client, appends []retriedAppend) {
	for _, a := range appends {
		if got := sendRetried(t, c, a.ID); !got.Duplicate || got.FirstSeq != a.FirstSeq {
			t.Errorf("the append of record %d to a deleted stream, sent again: %+v", a.FirstSeq, got)
		}
	}
}
