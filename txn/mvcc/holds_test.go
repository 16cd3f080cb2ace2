package mvcc_test

import (
	"fmt"
	"testing"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/rpcerr"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// holds sends a request after some milliseconds. The cluster's history is 0, so the plain safe point is the present.
func (c *cluster) holds(afterMillis int64, r *internalpb.TenantHoldsRequest) (*internalpb.TenantHoldsResponse, error) {
	r.Tenant = uint32(testTenant)
	resp, err := c.eval(0, c.tick(afterMillis), &mvcc.Request{Tenant: proto.SystemTenant, Message: r})
	return mvcc.AnswerOf[*internalpb.TenantHoldsResponse](resp), err
}

func setHold(name string, at proto.Timestamp, keepMs int64) *internalpb.TenantHoldsRequest {
	return &internalpb.TenantHoldsRequest{Set: []*internalpb.ConsumerHold{{Name: []byte(name), At: uint64(at), KeepMs: keepMs}}}
}

func TestConsumerHoldsTheSafePoint(t *testing.T) {
	c := newCluster()
	first := proto.MakeTimestamp(c.now.Physical()+1, 0)
	expect := func(what string, afterMillis int64, r *internalpb.TenantHoldsRequest, safe proto.Timestamp) {
		t.Helper()
		resp, err := c.holds(afterMillis, r)
		if safe == 0 {
			safe = proto.MakeTimestamp(c.now.Physical(), 0)
		}
		if err != nil || resp.SafePoint != uint64(safe) {
			t.Fatalf("%s: %v, %v; want the safe point %d", what, resp, err, safe)
		}
	}
	expect("a new hold", 1, setHold("a", first, hourMillis), first)
	expect("the same again", 1, setHold("a", first, hourMillis), first)
	if _, err := c.holds(1, setHold("b", first, hourMillis)); !isA[*rpcerr.ThrottledError](err) {
		t.Fatalf("a second change at once: %v", err)
	}
	expect("a hold below the safe point", 1000, setHold("b", first-1000, 2*hourMillis), first)
	expect("a release", 1000, &internalpb.TenantHoldsRequest{Release: [][]byte{[]byte("a")}}, first)
	expect("a yield just after a change", 1, &internalpb.TenantHoldsRequest{YieldConsumers: uint64(first)}, 0)
	expect("a yielded hold is set again", 1000, setHold("b", first-1000, 3*hourMillis), 0)
	second := proto.MakeTimestamp(c.now.Physical()+1000, 0)
	expect("a later position", 1000, setHold("b", second, hourMillis), second)
	expect("a late yield", 1000, &internalpb.TenantHoldsRequest{YieldConsumers: uint64(first)}, second)
	expect("before its end", hourMillis-1001, &internalpb.TenantHoldsRequest{}, second)
	expect("at its end", 1, &internalpb.TenantHoldsRequest{}, 0)
}

// What was decided for a hold does not hit the one that a consumer has registered since, and undoes no release.
func TestChangeSparesHoldsThatHaveChanged(t *testing.T) {
	c := newCluster()
	change := func(r *internalpb.TenantHoldsRequest, seen []*internalpb.ConsumerHold) []*internalpb.ConsumerHold {
		t.Helper()
		r.Seen = seen
		resp, err := c.holds(1000, r)
		must(t, err)
		return resp.Consumers
	}
	release := func() *internalpb.TenantHoldsRequest {
		return &internalpb.TenantHoldsRequest{Release: [][]byte{[]byte("a")}}
	}
	old := change(setHold("a", c.now, hourMillis), nil)
	renewed := change(setHold("a", c.now, hourMillis), nil)
	for _, late := range []*internalpb.TenantHoldsRequest{release(), setHold("a", c.now, hourMillis)} {
		if got := change(late, old); len(got) != 1 || got[0].At != renewed[0].At {
			t.Fatalf("after %v, the holds are %v, want %v", late, got, renewed)
		}
	}
	if got := change(release(), renewed); len(got) != 0 {
		t.Fatalf("after the release of an unchanged hold: %v", got)
	}
	if got := change(setHold("a", c.now, hourMillis), renewed); len(got) != 0 {
		t.Fatalf("after the move of a released hold: %v", got)
	}
}

func TestEndedHoldsMakeRoomForNewOnes(t *testing.T) {
	c, many := newCluster(), &internalpb.TenantHoldsRequest{}
	for i := range 256 {
		many.Set = append(many.Set, setHold(fmt.Sprint(i), c.now, 5000).Set...)
	}
	_, err := c.holds(1, many)
	must(t, err)
	if _, err := c.holds(1000, setHold("new", c.now, 5000)); !isA[*rpcerr.TooLargeError](err) {
		t.Errorf("one hold too many: %v", err)
	}
	resp, err := c.holds(5000, setHold("new", c.now, hourMillis))
	if err != nil || len(resp.Consumers) != 256 || string(resp.Consumers[255].Name) != "new" {
		t.Errorf("after the others have ended: %d holds, %v", len(resp.GetConsumers()), err)
	}
}

// Each change stores the whole record once more in the system range, which all tenants share and which cannot split.
func TestLongListOfHoldsChangesLessOften(t *testing.T) {
	c, many := newCluster(), &internalpb.TenantHoldsRequest{}
	for i := range 32 {
		many.Set = append(many.Set, setHold(fmt.Sprintf("%01000d", i), c.now, hourMillis).Set...)
	}
	_, err := c.holds(1, many)
	must(t, err)
	const seconds = 10
	before, changes := c.bytes[0], 0
	for i := range int64(4 * seconds) {
		if _, err := c.holds(250, setHold("restless", c.now, hourMillis+i)); !isA[*rpcerr.ThrottledError](err) {
			must(t, err)
			changes++
		}
	}
	if rate := (c.bytes[0] - before) / seconds; rate > 32<<10 || changes < seconds/2 {
		t.Errorf("%d changes have stored %d bytes a second", changes, rate)
	}
}
