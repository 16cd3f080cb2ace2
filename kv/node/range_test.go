package node_test

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// fillRoom appends five records to the stream "room", and returns its name.
func fillRoom(t *testing.T, cl *client.Client) []byte {
	t.Helper()
	body := make([]byte, 16<<10) // large enough for an id block: a range is not split between the last one and the tail
	_, _ = rand.Read(body)
	for i := range 5 {
		r := []client.Record{{ClientID: fmt.Sprint("m", i), Body: body}}
		if _, err := cl.Append(t.Context(), "room", r, client.AppendOptions{}); err != nil {
			t.Fatal(err)
		}
	}
	return []byte("room")
}

// An administrator splits a range and transfers its leadership, through any node.
func TestAdministratorChangesRanges(t *testing.T) {
	c := newCluster(t, 3)
	ctx := context.Background()
	acme, admin := c.tenant("acme"), c.admin.Admin()
	id := proto.TenantID(c.tenantID("acme"))
	room := fillRoom(t, acme)
	for _, test := range []struct{ key, want []byte }{
		{keys.Plain(id, []byte("m")), keys.Plain(id, []byte("m"))},
		{keys.Plain(id, []byte("m")), keys.Plain(id, []byte("m"))},         // again
		{keys.StreamRecord(id, room, 3), keys.StreamRecord(id, room, 3)},   // a record that is there
		{keys.StreamRecord(id, room, 1000), keys.StreamEnd(id, room)},      // the next record goes left of it
		{keys.Plain(id, []byte("other")), keys.Plain(id, []byte("other"))}, // of a range just made
	} {
		if got, err := admin.SplitRange(ctx, test.key); err != nil || !bytes.Equal(got, test.want) {
			t.Errorf("split at %x: %x, %v; want %x", test.key, got, err, test.want)
		}
	}
	for _, key := range [][]byte{keys.Plain(proto.SystemTenant, []byte("k")), {0}} {
		if _, err := admin.SplitRange(ctx, key); status.Code(err) != codes.FailedPrecondition {
			t.Errorf("split at %x: %v", key, err)
		}
	}
	if _, err := acme.Append(ctx, "room", []client.Record{{ClientID: "last", Body: []byte("x")}},
		client.AppendOptions{}); err != nil {
		t.Fatal(err)
	}
	page, err := acme.Read(ctx, "room", client.ReadOptions{})
	if err != nil || len(page.Records) != 6 || page.Records[5].Seq != 6 {
		t.Errorf("after the splits: %v %v", page, err)
	}
	var last *vipkvpb.RangeInfo
	listLast := func() error {
		ranges, _, err := admin.ListRanges(ctx, nil, 0)
		if err != nil {
			return err
		}
		// A new range is listed only after its first heartbeat. Until then, an older range may be the last one.
		if last = ranges[len(ranges)-1]; !bytes.Equal(last.Start, keys.StreamEnd(id, room)) {
			return fmt.Errorf("the last range is %v", last)
		}
		return nil
	}
	c.wait("the range after the stream is listed", listLast)
	for _, r := range last.Replicas {
		c.wait(fmt.Sprintf("range %d is led by store %d", last.Id, r.StoreId), func() error {
			err := errors.Join(admin.TransferLeader(ctx, last.Id, r.StoreId), listLast())
			if err == nil && last.LeaderStore != r.StoreId {
				err = fmt.Errorf("led by store %d", last.LeaderStore)
			}
			return err
		})
	}
	if err := admin.TransferLeader(ctx, last.Id, 99); status.Code(err) != codes.FailedPrecondition {
		t.Errorf("to a store that is not there: %v", err)
	}
}

// A split at a key inside a stream may be moved to the stream's end. Repeating such a split, as the SDK does after a
// lost answer, gives the same result and makes no further range.
func TestRepeatedSplitFails(t *testing.T) {
	c := newFirstCluster(t) // in which a truncation removes records at once
	acme, ctx := c.tenant("acme"), t.Context()
	id, room := proto.TenantID(c.tenantID("acme")), fillRoom(t, acme)
	split := func(seq uint64, want []byte) {
		t.Helper()
		got, err := c.admin.Admin().SplitRange(ctx, keys.StreamRecord(id, room, seq))
		if err != nil || !bytes.Equal(got, want) {
			t.Errorf("split at record %d: %x, %v; want %x", seq, got, err, want)
		}
	}
	split(3, keys.StreamRecord(id, room, 3))
	split(1000, keys.StreamEnd(id, room))
	split(1000, keys.StreamEnd(id, room))
	if _, err := acme.Truncate(ctx, "room", 5); err != nil {
		t.Fatal(err)
	}
	split(3, keys.StreamRecord(id, room, 3)) // the record is gone, but a range still begins there
	split(5, keys.StreamRecord(id, room, 5))
	split(4, keys.StreamRecord(id, room, 5)) // the record is gone, and its range ends before the stream does
}

// A split at a key of 1 MiB made the range's record too large to save. The placement driver then saved no record at
// all, so no node could be drained.
func TestLongSplitKeyStopsDriver(t *testing.T) {
	c := newCluster(t, 1)
	c.tenant("acme")
	longest := keys.Plain(proto.TenantID(c.tenantID("acme")), make([]byte, mvcc.MaxKeyBytes))
	if _, err := c.admin.Admin().SplitRange(t.Context(), longest); err != nil {
		t.Errorf("split at the longest key: %v", err)
	}
	var tooLarge *rpcerr.TooLargeError
	if _, err := c.admin.Admin().SplitRange(t.Context(), append(longest, 0)); !errors.As(err, &tooLarge) {
		t.Errorf("split at a longer key: %v", err)
	}
}

// The answer to a Commit was lost, and its range was split. A retry returns the recorded answer, although the keys
// now lie in two ranges.
func TestCommitBeforeSplitIsAnswered(t *testing.T) {
	c := newCluster(t, 1)
	_, credential, err := c.admin.Admin().CreateTenant(t.Context(), "acme")
	if err != nil {
		t.Fatal(err)
	}
	conn := c.dial()
	ctx := metadata.AppendToOutgoingContext(t.Context(), "authorization", "Bearer "+credential)
	acme := c.open(credential)
	newID := func() client.RequestID {
		id, err := acme.NewRequestID(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		return id
	}
	commit := func(id client.RequestID) (*vipkvpb.CommitResponse, error) {
		resp, err := vipkvpb.NewKVClient(conn).Commit(ctx, &vipkvpb.CommitRequest{
			RequestId:  &vipkvpb.RequestId{Id: id[:]},
			Conditions: []*vipkvpb.Condition{{Key: []byte("a")}},
			Mutations:  []*vipkvpb.Mutation{{Key: []byte("z"), Value: []byte("1")}, {Key: []byte("b"), Value: []byte("2")}}})
		return resp, rpcerr.Decode(err)
	}
	id := newID()
	first, err := commit(id)
	if err != nil {
		t.Fatal(err)
	}
	at := keys.Plain(proto.TenantID(c.tenantID("acme")), []byte("m"))
	if _, err := c.admin.Admin().SplitRange(t.Context(), at); err != nil {
		t.Fatal(err)
	}
	again, err := commit(id)
	if err != nil || again.Version != first.Version || !again.Duplicate {
		t.Errorf("the same Commit after the split: %v, %v; it was %v", again, err, first)
	}
	if other, err := commit(newID()); err != nil || other.Duplicate || other.Version <= first.Version {
		t.Errorf("another Commit: %v, %v", other, err)
	}
}
