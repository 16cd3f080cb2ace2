package conversation

import (
	"fmt"
	"testing"

	"github.com/vipkv/vipkv/kv/gateway/route"
	"github.com/vipkv/vipkv/kv/gateway/route/routetest"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

func TestTheNodeOfTheIndexAddsNothingToALongOrUnfinishedList(t *testing.T) {
	ranges, cfg := &routetest.Ranges{}, route.DefaultConfig()
	cfg.Ranges, cfg.Self = ranges, 1
	s := &Service{Tenant: 7, Router: route.New(cfg)}
	s.Router.NoteLed(routetest.Range(2, "", "", 1, 1).Desc)
	long := &internalpb.IndexResponse{}
	for i := range ledStreamsMax + 1 {
		long.Entries = append(long.Entries, &internalpb.IndexEntry{Stream: fmt.Appendf(nil, "%04d", i)})
	}
	r := &internalpb.IndexRequest{User: "ada", Led: &internalpb.LedInboxRequest{LeftSince: 1}}
	for _, joined := range []*internalpb.IndexResponse{long, {Entries: long.Entries[:1], Next: []byte("1")}} {
		if led := s.LedInbox(t.Context(), r, joined); led != nil || len(ranges.Asked) > 0 {
			t.Errorf("for %d streams, it adds %v after %d reads", len(joined.Entries), led, len(ranges.Asked))
		}
	}
}
