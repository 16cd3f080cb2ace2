package mvcc_test

import (
	"fmt"
	"testing"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
)

func TestReloadedWindowHasNoRoomForExpiredIDs(t *testing.T) {
	const expired = 100
	c := newCluster()
	send := func(id int, duplicate bool) {
		t.Helper()
		clear(c.windows) // as after a restart
		resp, err := c.append(&vipkvpb.AppendRequest{Stream: []byte("s"), Records: []*vipkvpb.Record{record(fmt.Sprint(id), "")}})
		if err != nil || resp.Duplicate != duplicate {
			t.Fatalf("id %d: %v, %v", id, resp, err)
		}
	}
	for id := range expired {
		send(id, false)
	}
	c.tick(mvcc.RequestWindowMillis + mvcc.RequestAheadMillis + 1)
	send(expired, false)
	send(expired, true)
	send(0, false)
	bytes := int64(0)
	for _, w := range c.windows {
		bytes += w.Bytes()
	}
	if bytes == 0 || bytes > 200 {
		t.Errorf("a window with two ids takes %d bytes", bytes)
	}
}
