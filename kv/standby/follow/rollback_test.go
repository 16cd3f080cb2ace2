package follow_test

import (
	"context"
	"errors"
	"testing"

	"github.com/vipkv/vipkv/kv/standby/follow"
	"github.com/vipkv/vipkv/kv/standby/journal"
	"github.com/vipkv/vipkv/kv/tenant"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// forgetful is a primary that is rolled back to just before each page that it has sent.
type forgetful struct{ journal.Feed }

func (f forgetful) Rows(ctx context.Context, req *internalpb.JournalRowsRequest) (*internalpb.JournalRowsResponse, error) {
	const key = "standby/trimmed"
	image, _, _, err1 := f.KV.Get(ctx, key)
	page, err2 := f.Feed.Rows(ctx, req)
	return page, errors.Join(err1, err2, f.KV.Commit(ctx, nil, []tenant.Mutation{{Key: key, Value: image}}))
}

func TestFirstCopyNoticesARolledBackPrimary(t *testing.T) {
	withPair(t, 1, func(p *pair) {
		p.f = p.west.follower(forgetful{p.east.feed()})
		p.follow()
		if status := get(p.f.Status(p.Context()))[inWest]; status.Consistent || !errors.Is(status.Err, follow.ErrPrimaryRolledBack) {
			p.Errorf("the standby is at %+v", status)
		}
	})
}
