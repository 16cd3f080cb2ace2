package node_test

import (
	"bytes"
	"crypto/rand"
	"fmt"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/node"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/porttest"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// waitRanges waits until ok accepts the ranges after the system range, and returns them.
func (c *cluster) waitRanges(what string, ok func([]*vipkvpb.RangeInfo) bool) (ranges []*vipkvpb.RangeInfo) {
	c.t.Helper()
	c.wait(what, func() (err error) {
		if ranges, _, err = c.admin.Admin().ListRanges(c.t.Context(), nil, 0); err == nil && !ok(ranges[1:]) {
			err = fmt.Errorf("%d ranges: %v", len(ranges), ranges)
		}
		return err
	})
	return ranges[1:]
}

func countIs(n int) func([]*vipkvpb.RangeInfo) bool {
	return func(ranges []*vipkvpb.RangeInfo) bool { return len(ranges) == n }
}

// mergeRange merges a range with the next one, and returns the first error.
func (c *cluster) mergeRange(id uint64) (err error) {
	c.t.Helper()
	resp := &vipkvpb.MergeRangeResponse{}
	c.wait("the merge", func() error {
		if resp, err = c.admin.Admin().MergeRange(c.t.Context(), id, resp.RightRangeId); err == nil && !resp.Merged {
			return fmt.Errorf("%v", resp)
		}
		return nil
	})
	return err
}

// fillKeys writes n values that do not compress, and returns a function that checks them through a client.
func fillKeys(t *testing.T, cl *client.Client, n, size int) (check func(*client.Client)) {
	t.Helper()
	key, values := func(i int) []byte { return fmt.Appendf(nil, "k%03d", i) }, make([][]byte, n)
	for i := range values {
		values[i] = make([]byte, size)
		_, _ = rand.Read(values[i])
		if _, err := cl.Put(t.Context(), key(i), values[i], client.PutOptions{}); err != nil {
			t.Fatal(err)
		}
	}
	return func(cl *client.Client) {
		t.Helper()
		for i, want := range values {
			if got, err := cl.Get(t.Context(), key(i)); err != nil || !bytes.Equal(got.Value, want) {
				t.Fatalf("%s: %v, or another value", key(i), err)
			}
		}
	}
}

// An administrator merges two ranges. Clients that know the old ranges go on, and copies of the nodes can be restored.
func TestAdministratorMergesRanges(t *testing.T) {
	c := newCluster(t, 3)
	_, credential, err := c.admin.Admin().CreateTenant(t.Context(), "acme")
	c.must(err)
	acme := c.open(credential)
	c.splitAt("acme", "k004", "k008")
	ranges := c.waitRanges("the splits", countIs(3))
	check := fillKeys(t, acme, 12, 10)
	for id, want := range map[uint64]codes.Code{uint64(proto.SystemRange): codes.FailedPrecondition,
		ranges[2].Id: codes.FailedPrecondition, 999_999: codes.NotFound, 0: codes.NotFound} {
		if err := c.mergeRange(id); status.Code(err) != want {
			t.Errorf("merge range %d: %v; want %v", id, err, want)
		}
	}
	c.must(c.mergeRange(ranges[1].Id))
	check(acme)
	check = fillKeys(t, acme, 12, 20)
	if now := c.waitRanges("the merge", countIs(2)); now[1].Id != ranges[1].Id || len(now[1].End) > 0 {
		t.Errorf("after the merge: %v", now)
	}
	c.waitEvent("merge", fmt.Sprintf("range %d was merged", ranges[2].Id))

	c.stopAll()
	var copies []node.Copy
	for i := range 3 {
		to := fmt.Sprintf("%s/copy%d", t.TempDir(), i+1)
		copyTree(t, c.data(i), to)
		copies = append(copies, node.Copy{DataDir: to, PeerAddress: porttest.Reserve(t)})
	}
	check(c.restored(copies).open(credential))
}

// Ranges that have split by size merge when they are small again, also from different nodes. Manual splits stay until
// their tenant is deleted.
func TestColdRangesMerge(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: ranges must have been cold, and the driver reads the tenants every ten seconds")
	}
	t.Parallel()
	for _, nodes := range []int{1, 2, 4} {
		t.Run(fmt.Sprint(nodes, " nodes"), func(t *testing.T) { mergeColdRanges(t, nodes) })
	}
}

func mergeColdRanges(t *testing.T, nodes int) {
	c := newCluster(t, nodes, func(v *node.Tunables) { v.MergeAfter, v.LoadInterval = time.Second, time.Second })
	acme := c.tenant("acme")
	c.tenant("beta")
	c.splitAt("beta", "g", "p")
	c.changeSettings(map[string]string{"split-bytes": "64KiB", "merge": "off"})
	check := fillKeys(t, acme, 100, 4<<10)
	c.waitRanges("splits by size", func(ranges []*vipkvpb.RangeInfo) bool { return len(ranges) >= 9 })
	c.changeSettings(nil, "split-bytes", "merge")
	beta := proto.TenantID(c.tenantID("beta"))
	ranges := c.waitRanges("the merges", countIs(3))
	if !bytes.Equal(ranges[1].Start, keys.Plain(beta, []byte("g"))) || !bytes.Equal(ranges[2].Start, keys.Plain(beta, []byte("p"))) {
		t.Errorf("a manual split was undone: %v", ranges)
	}
	check(acme)
	_, err := c.admin.Admin().DeleteTenant(t.Context(), "beta")
	c.must(err)
	c.waitRanges("the merges of the deleted tenant", countIs(1))
	check(acme)
}
