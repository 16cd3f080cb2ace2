package follow_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/vipkv/vipkv/kv/standby/journal"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// tapped is a primary that calls a function between the read of pages and their arrival.
type tapped struct {
	journal.Feed
	onRows func(*internalpb.JournalRowsResponse)
}

func (f tapped) Rows(ctx context.Context, req *internalpb.JournalRowsRequest) (*internalpb.JournalRowsResponse, error) {
	page, err := f.Feed.Rows(ctx, req)
	if err == nil {
		f.onRows(page)
	}
	return page, err
}

// fillRanges adds ranges with one key each to the primary.
func (p *pair) fillRanges(n int) {
	for i := range n {
		p.east.split(keys.Plain(inEast, fmt.Append(nil, "k", i)))
		p.east.put(inEast, fmt.Sprint("k", i), "as long too")
	}
}

func TestFirstCopyReadsSeveralRangesAtOnce(t *testing.T) {
	for name, want := range map[string]int{"new": 11, "gate closed": 64, "older primary": 64} {
		withPair(t, 1, func(p *pair) {
			if p.fillRanges(63); name == "gate closed" {
				p.west.version = version.Resumption - 1
			}
			calls := 0
			p.f = p.west.follower(tapped{p.east.feed(), func(page *internalpb.JournalRowsResponse) {
				if calls++; name == "older primary" {
					page.More = nil
				}
			}})
			p.follow()
			if p.checkEqual(); calls != want {
				p.Errorf("%s: 64 ranges took %d calls, want %d", name, calls, want)
			}
		})
	}
}

func TestFirstCopyWithoutRoomSparesTheLink(t *testing.T) {
	withPair(t, 1, func(p *pair) {
		calls := 0
		p.f = p.west.follower(tapped{p.east.feed(), func(*internalpb.JournalRowsResponse) { calls++ }})
		p.west.noRoom = rpcerr.DiskFull(nil)
		if run(p.f, time.Minute, p.tenants...); calls == 0 || calls > 6 {
			p.Errorf("the copy has fetched pages %d times in a minute", calls)
		}
		p.west.noRoom = nil
		run(p.f, 15*time.Second, p.tenants...)
		p.checkEqual()
	})
}
