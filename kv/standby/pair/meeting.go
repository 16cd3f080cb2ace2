package pair

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/kv/standby/follow"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// Nothing orders a former primary's lost writes and the erasures that the peer has made meanwhile. The clocks may have differed.
// Durations prove nothing either, because a cluster's time misses an outage if it restarts with clocks that are behind.
//
// So once its writes have ended, the former primary asks the peer for a timestamp: the meeting. Only later erasures reach the
// lost writes. The meeting is stored as the empty search that has fetched it. If an older node drops that, the next one spares more.

// sparedNotice is the event of a copy in which an erased user keeps data.
const sparedNotice = "it keeps lost writes of erased users, who may have signed up again; in the clone that `vipkv standby rejoin` makes, " +
	"`vipkv conversation erase-user --replay` names them; erase those there who have not"

// meetingKey is the same for a superseded copy and its clones, but changes if that copy serves again.
func (b branch) meetingKey() string {
	return fmt.Sprintf("%smet/%d/%d", searchPrefix, b.domain, b.lostUntil)
}

// meet returns the other copy's timestamp up to which its erasures must spare a branch's lost writes.
func (r *runner) meet(ctx context.Context, b branch) (uint64, error) {
	if b.lostUntil == 0 {
		return 0, nil
	}
	value, _, found, err := r.cfg.KV.Get(ctx, b.meetingKey())
	met := new(vipkvpb.RedactionSearch)
	switch err := cmp.Or(err, gproto.Unmarshal(value, met)); {
	case b.local != nil: // since it serves here, it shares an oracle with the lost writes
		return min(cmp.Or(met.Began, math.MaxUint64), cmp.Or(b.local.Since, math.MaxUint64)), err
	case err != nil || found:
		return met.Began, err
	}
	page, err := internalpb.NewLinkClient(r.data[follow.Loud]).Erasures(ctx,
		&internalpb.ErasuresRequest{Domain: b.domain, Search: &vipkvpb.RedactionSearch{Since: math.MaxUint64}})
	if met = page.GetSearch(); met.GetBegan() == 0 {
		return 0, cmp.Or(err, errors.New("the peer has not sent its time"))
	}
	return met.Began, r.putRecord(ctx, b.meetingKey(), met)
}
