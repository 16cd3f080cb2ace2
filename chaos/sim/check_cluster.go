package sim

import (
	"bytes"
	"context"
	"fmt"
	"slices"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/chaos/check"
	"github.com/vipkv/vipkv/placement"
	"github.com/vipkv/vipkv/placement/tso"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// clusterChecker checks the layers above the replicas. It fails the run unless:
//
//   - each timestamp is greater than all timestamps that any node had received before it was requested
//   - the oracle's time is near the true time, even if a minority of the clocks is wrong
//   - no version has a timestamp that the oracle has not handed out
//   - a range that had three voters never has fewer
//   - a range has the same replicas for as long as it has the same epoch
//   - after convergence, the placement driver's map covers every key exactly once and agrees with the leaders
//   - no disk and no raft message contains an unencrypted value
type clusterChecker struct {
	c        *cluster
	greatest proto.Timestamp // greatest timestamp received by any node
	markers  [][]byte        // texts that occur only in clients' values; see checkEncrypted
}

// checkedFetch wraps a node's calls to the timestamp oracle and checks the timestamps that they return.
func (t *clusterChecker) checkedFetch(fetch tso.Fetch) tso.Fetch {
	return func(ctx context.Context, count uint32) (proto.Timestamp, error) {
		before := t.greatest
		first, err := fetch(ctx, count)
		if err != nil {
			return first, err
		}
		if first <= before {
			t.c.k.failCheck(Timestamps, "got timestamp %d, but %d was received before the request",
				first, before)
		}
		off := first.Physical() - wallTime(t.c.k.now).UnixMilli()
		if max(off, -off) > timeErrorMaxMS {
			t.c.k.failCheck(Time, "the oracle's time is %d s off, but most clocks are within %d s",
				off/1000, clockErrorMaxMS/1000)
		}
		t.greatest = max(t.greatest, first+proto.Timestamp(count)-1)
		return first, nil
	}
}

// timeErrorMaxMS is the largest allowed error of the oracle's time: the largest error of a clock that is not faulty,
// plus a minute. The minute covers periods without an oracle, and the time until a new oracle has heard from enough
// clocks.
const timeErrorMaxMS = clockErrorMaxMS + 60*1000

// checkEpoch fails the run if two descriptors of a range have the same epoch but different replicas. Two changes of
// membership that start from the same descriptor leave such a pair. The known descriptor may be nil.
func (t *clusterChecker) checkEpoch(known, d *internalpb.Descriptor) {
	same := func(a, b *internalpb.Replica) bool { return gproto.Equal(a, b) }
	if known != nil && gproto.Equal(known.Epoch, d.Epoch) && !slices.EqualFunc(known.Replicas, d.Replicas, same) {
		t.c.k.failCheck(Invariant, "range %d has two memberships in the epoch %v: %v, %v", d.RangeId, d.Epoch,
			known.Replicas, d.Replicas)
	}
}

// checkVoters fails the run if a change of replicas leaves a range with fewer than wantVoters voters.
func (t *clusterChecker) checkVoters(from, to *internalpb.Descriptor) {
	was, is := countVoters(from.Replicas, incoming), countVoters(to.Replicas, incoming)
	if was >= wantVoters && is < wantVoters {
		t.c.k.failCheck(Voters, "range %d goes from %d to %d voters: %v, %v", to.RangeId, was, is,
			from.Replicas, to.Replicas)
	}
}

// The roles of the voters that belong to only one half of a joint configuration.
const (
	incoming = internalpb.ReplicaRole_VOTER_INCOMING
	outgoing = internalpb.ReplicaRole_VOTER_OUTGOING
)

// countVoters counts the voters among replicas. In a joint configuration, half selects the new voters (incoming) or the
// old voters (outgoing).
func countVoters(replicas []*internalpb.Replica, half internalpb.ReplicaRole) (n int) {
	for _, r := range replicas {
		if r.Role == internalpb.ReplicaRole_VOTER || r.Role == half {
			n++
		}
	}
	return n
}

// whyNotConverged returns how the active placement driver's map disagrees with the leaders, or "".
func (t *clusterChecker) whyNotConverged() string {
	leaders := t.c.leaders()
	i := slices.IndexFunc(leaders, func(l leaderStatus) bool { return l.Range == proto.SystemRange })
	if i < 0 || !leaders[i].store.front.joined {
		return "the system range has no leader"
	}
	driver := leaders[i].store.front.member.Driver()
	resp, err := driver.Lookup(context.Background(), &internalpb.LookupRequest{Limit: 1000})
	if err != nil {
		return fmt.Sprintf("the driver on store %d: %v", leaders[i].store.id, err)
	}
	var mapped []*internalpb.Descriptor
	for _, r := range resp.Ranges {
		mapped = append(mapped, r.Desc)
		at := slices.IndexFunc(leaders, func(l leaderStatus) bool { return uint64(l.Range) == r.Desc.RangeId })
		if at < 0 || leaders[at].store.id != proto.StoreID(r.LeaderStore) ||
			newer(leaders[at].Descriptor.Epoch, r.Desc.Epoch) {
			return fmt.Sprintf("the driver and the leader disagree on range %d", r.Desc.RangeId)
		}
	}
	if !coverAll(mapped) || len(mapped) != len(leaders) {
		return fmt.Sprintf("the driver's map has a gap or an overlap: %v", mapped)
	}
	return ""
}

// addCanary makes checkEncrypted search for the canary of a tenant: a fixed prefix of the tenant's values.
func (t *clusterChecker) addCanary(tenant string) {
	t.markers = append(t.markers, []byte(check.CanaryValue(tenant, "")))
}

// checkEncrypted fails the run if b contains an unencrypted value. where and store name the source of b in the failure.
func (t *clusterChecker) checkEncrypted(b []byte, where string, store proto.StoreID) {
	for _, m := range t.markers {
		if bytes.Contains(b, m) {
			t.c.k.failCheck(ClearText, "a value with %q is unencrypted in %s of store %d",
				m, where, store)
		}
	}
}

// checkFinal checks that no disk has an unencrypted value, or a version above the greatest timestamp handed out.
func (t *clusterChecker) checkFinal() {
	for _, s := range t.c.remaining() {
		for _, value := range s.rows(keys.AllLocal()) {
			t.checkEncrypted(value, "the disk", s.id)
		}
		for row, value := range s.rows(keys.DataSpan(nil, nil)) {
			t.checkEncrypted(value, "the disk", s.id)
			if key, ts := parseData(row); keys.TimeOf(ts) > t.greatest && string(key) != oracleKey() {
				t.c.k.fail("store %d: %q has version %d, above the greatest timestamp handed out, %d",
					s.id, key, ts, t.greatest)
			}
		}
	}
}

// oracleKey returns the key of the timestamp oracle's record, whose versions do not come from the oracle.
func oracleKey() string {
	return string(keys.Plain(proto.SystemTenant, []byte(placement.OracleKey)))
}
