package mvcc_test

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// as carries out one command of a tenant.
func (c *cluster) as(t proto.TenantID, req *mvcc.Request) (*mvcc.Response, error) {
	req.Tenant = t
	return c.eval(c.find(routeOf(req)), c.tick(1), req)
}

func (c *cluster) held(t proto.TenantID) int64 { return c.store.Bytes(keys.TenantSpan(t)) }

// Deleting a tenant's data takes all versions of all its keys and streams, from all ranges, and nothing of its
// neighbours, which share ranges with it. The cluster recounts the range after each command.
func TestErasedTenantLeavesItsNeighboursAlone(t *testing.T) {
	c := newCluster()
	write := func(tenant proto.TenantID, key string, size int) {
		t.Helper()
		_, err := c.as(tenant, &mvcc.Request{Message: &vipkvpb.PutRequest{Key: []byte(key), Value: bytes.Repeat([]byte{7}, size)}})
		if err != nil {
			t.Fatal(err)
		}
	}
	for _, tenant := range []proto.TenantID{testTenant - 1, testTenant, testTenant + 1} {
		for i := range 300 {
			write(tenant, fmt.Sprint("key", i%100), 10)
		}
		write(tenant, strings.Repeat("\xff", mvcc.MaxKeyBytes), 10)
		_, err := c.as(tenant, &mvcc.Request{Message: &vipkvpb.AppendRequest{
			Stream: []byte("talk"), Records: []*vipkvpb.Record{{Body: []byte("hi")}}}})
		if err != nil {
			t.Fatal(err)
		}
	}
	for range 12 { // of one key: more than one command deletes
		write(testTenant, "key50", 1<<20)
	}
	for _, at := range []string{"key2", "key50", "key7"} {
		if !c.split(keys.Plain(testTenant, []byte(at))) {
			t.Fatal(at)
		}
	}
	before, after, own := c.held(testTenant-1), c.held(testTenant+1), c.held(testTenant)
	from, erased, commands := keys.TenantPrefix(testTenant), uint64(0), 0
	for ; from != nil; commands++ {
		left := c.held(testTenant)
		resp, err := c.as(testTenant, &mvcc.Request{Message: &internalpb.EraseTenantRequest{From: from}})
		if err != nil {
			t.Fatal(err)
		}
		if gone := left - c.held(testTenant); gone > 6<<20 {
			t.Errorf("one command deleted %d bytes", gone)
		}
		from, erased = resp.ResumeKey, erased+mvcc.AnswerOf[*internalpb.EraseResponse](resp).Bytes
	}
	if left := c.held(testTenant); left != 0 || erased != uint64(own) {
		t.Errorf("%d bytes are left; %d of %d were erased", left, erased, own)
	}
	if c.held(testTenant-1) != before || c.held(testTenant+1) != after {
		t.Error("a neighbour has lost something")
	}
	if commands < 7 { // four ranges, and a pile of 12 MiB
		t.Errorf("%d commands", commands)
	}
}

// A secret in a record of the system stayed on the disk as an older version when the record was changed.
func TestErasedHistoryKeepsTheNewestVersion(t *testing.T) {
	c := newCluster()
	put := func(key, value string) {
		t.Helper()
		_, err := c.as(0, &mvcc.Request{Message: &vipkvpb.PutRequest{Key: []byte(key), Value: []byte(value)}})
		if err != nil {
			t.Fatal(err)
		}
	}
	put("record/1", "neighbour")
	put("record/10", "neighbour")
	for i := range 100 {
		put("record", fmt.Sprint("secret", i))
	}
	put("record", "nothing")
	resp, err := c.as(0, &mvcc.Request{Message: &internalpb.EraseHistoryRequest{Key: []byte("record")}})
	if err != nil || len(resp.ResumeKey) > 0 {
		t.Fatalf("%v, %v", resp, err)
	}
	versions := 0
	c.store.Each(func(_, _ []byte) { versions++ })
	if versions != 3 {
		t.Errorf("%d versions of 3 keys are left", versions)
	}
	got, err := c.as(0, &mvcc.Request{Message: &vipkvpb.GetRequest{Key: []byte("record")}})
	if err != nil || string(mvcc.AnswerOf[*vipkvpb.GetResponse](got).Value) != "nothing" {
		t.Errorf("%v, %v", got, err)
	}
}

// An erase command must name keys of its own tenant, and cannot erase the system's data.
func TestErasureOfTheSystemIsRefused(t *testing.T) {
	for _, req := range []*mvcc.Request{
		{Tenant: 0, Message: &internalpb.EraseTenantRequest{From: keys.TenantPrefix(0)}},
		{Tenant: 7, Message: &internalpb.EraseTenantRequest{From: keys.TenantPrefix(8)}},
		{Tenant: 7, Message: &internalpb.EraseTenantRequest{}},
		{Tenant: 7, Message: &internalpb.EraseHistoryRequest{Key: []byte("k")}},
	} {
		if _, err := mvcc.Parse(*req); err == nil {
			t.Errorf("%v is valid", req)
		}
	}
}

// An intent sorts before the versions of its key, so EraseHistory kept the intent instead of the newest version.
func TestErasedHistoryKeepsTheValueUnderAnIntent(t *testing.T) {
	c, key := newCluster(), []byte("record")
	do := func(m gproto.Message) *mvcc.Response {
		t.Helper()
		resp, err := c.as(0, &mvcc.Request{Message: m})
		must(t, err)
		return resp
	}
	do(&vipkvpb.PutRequest{Key: key, Value: []byte("value")})
	start, primary := c.tick(1), keys.Routing(keys.Plain(0, key))
	do(&internalpb.PrewriteRequest{Start: uint64(start), Primary: primary,
		UntilMs: start.Physical() + 3000,
		Part:    &vipkvpb.CommitRequest{Mutations: []*vipkvpb.Mutation{{Key: key}}}})
	do(&internalpb.EraseHistoryRequest{Key: key})
	do(&internalpb.SettleRequest{Step: internalpb.SettleRequest_STEP_ABORT, Start: uint64(start),
		Primary: true, Keys: [][]byte{primary}})
	got := mvcc.AnswerOf[*vipkvpb.GetResponse](do(&vipkvpb.GetRequest{Key: key}))
	if string(got.Value) != "value" {
		t.Errorf("Get returned %v, want the value from before the aborted transaction", got)
	}
}
