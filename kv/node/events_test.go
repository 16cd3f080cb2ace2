package node_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// waitEvent waits for an event of the kind whose text contains the given one.
func (c *cluster) waitEvent(kind, text string) {
	c.t.Helper()
	c.wait(fmt.Sprintf("an event %s with %q", kind, text), func() error {
		all, _, err := c.admin.Admin().LatestEvents(c.t.Context(), &vipkvpb.ListEventsRequest{Kinds: []string{kind}}, 0)
		if err == nil && !slices.ContainsFunc(all, func(e *vipkvpb.ClusterEvent) bool {
			return e.Kind == kind && strings.Contains(e.Text, text)
		}) {
			err = fmt.Errorf("there are only %v", all)
		}
		return err
	})
}

func TestEventsSayWhatMovedAndWhy(t *testing.T) {
	c := newCluster(t, 3)
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	admin := c.admin.Admin()
	c.waitEvent("node", "joined from "+c.nodes[2].addrs.Peer)
	c.waitEvent("operator", "promote stores 2, 3")

	newest, last, err := admin.LatestEvents(ctx, &vipkvpb.ListEventsRequest{}, 2)
	if err != nil || len(newest) != 2 || newest[0].Seq != last-1 || newest[1].Seq != last {
		t.Fatalf("the newest two events up to %d: %v, %v", last, newest, err)
	}
	c.tenant("acme")
	if _, err := admin.SplitRange(ctx, keys.Plain(proto.TenantID(c.tenantID("acme")), []byte("m"))); err != nil {
		t.Fatal(err)
	}
	err = admin.FollowEvents(ctx, &vipkvpb.ListEventsRequest{AfterSeq: last}, func(e *vipkvpb.ClusterEvent) error {
		if last++; e.Seq != last {
			t.Errorf("event %d came in place of %d", e.Seq, last)
		}
		if e.Kind == "split" && e.RangeId == uint64(proto.FirstUserRange) && strings.Contains(e.Text, "administrator") {
			return io.EOF
		}
		return nil
	})
	if !errors.Is(err, io.EOF) {
		t.Fatalf("follow: %v", err)
	}
	if _, err := admin.ChangeSettings(ctx, map[string]string{"events-keep": "1h"}); err != nil {
		t.Fatal(err)
	}
	c.waitEvent("setting", "events-keep was changed from its default to 1h")
	c.stop(3)
	c.waitEvent("node", "no heartbeat")

	_, err = admin.ListEvents(ctx, &vipkvpb.ListEventsRequest{Kinds: []string{"alarms"}})
	if status.Code(err) != codes.InvalidArgument && !strings.Contains(fmt.Sprint(err), "not one of") {
		t.Errorf("an unknown kind: %v", err)
	}
}
