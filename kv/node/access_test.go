package node_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/kv/client"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

func TestARoleListsExactlyTheStreamsThatItMayRead(t *testing.T) {
	c, ctx := newCluster(t, 1), t.Context()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	admin, acme := c.admin.Admin(), c.tenant("acme")
	longest := "room/secret/" + strings.Repeat("\xff", 1012)
	readable := []string{"room/", "room/a", "room/a\x00", "room/secret", "room/secret0", "room/z"}
	for _, name := range append([]string{"lobby", "room.\xff", "room/secret/", "room/secret/x", longest, "room0"}, readable...) {
		_, err := acme.Append(ctx, name, []client.Record{{Body: []byte("hi")}}, client.AppendOptions{})
		must(err)
	}
	grant := func(prefix string) []*vipkvpb.Grant {
		return []*vipkvpb.Grant{{Action: vipkvpb.Action_ACTION_READ, Prefix: []byte(prefix)}}
	}
	must(admin.SetRole(ctx, "acme", &vipkvpb.Role{Name: "web", Allow: grant("room/"), Deny: grant("room/secret/")}))
	made, err := admin.CreateLimitedCredential(ctx, client.Owner{Tenant: "acme"}, "", client.CredentialLimits{Role: "web"})
	must(err)
	web := acme.WithCredential(made.Credential)
	access, err := web.Access(ctx)
	if must(err); access.Tenant != "acme" || access.Role != "web" || len(access.Readable) != 2 {
		t.Fatalf("access: %v", access)
	}
	for _, limit := range []int{1, 100} {
		var listed []string
		for _, span := range access.Readable {
			for start, more := string(span.Start), true; more; {
				var page []client.NamedHead
				page, more, err = web.StreamsPage(ctx, start, string(span.End), limit)
				must(err)
				for _, s := range page {
					listed, start = append(listed, s.Name), s.Name+"\x00"
				}
			}
		}
		if !slices.Equal(listed, readable) {
			t.Errorf("in pages of %d: %q", limit, listed)
		}
	}
	for _, span := range [][2]string{{"", "room/b"}, {"room/", "room/secret/a"}, {"room/secret0", ""}} {
		if _, _, err := web.StreamsPage(ctx, span[0], span[1], 0); status.Code(err) != codes.PermissionDenied {
			t.Errorf("the span %q: %v", span, err)
		}
	}
	if all, err := acme.Access(ctx); err != nil || all.Role != "" || len(all.Readable) != 1 || len(all.Readable[0].End) > 0 {
		t.Errorf("without a role: %v, %v", all, err)
	}
}

func TestEventsOfTenantsAndBackupsHaveSeverities(t *testing.T) {
	c, ctx := newCluster(t, 1), t.Context()
	admin := c.admin.Admin()
	c.tenant("acme")
	if _, err := admin.DeleteTenant(ctx, "acme"); err != nil {
		t.Fatal(err)
	}
	if _, err := admin.BeginBackup(ctx, &vipkvpb.BeginBackupRequest{Job: "nightly", Owner: "test"}); err != nil {
		t.Fatal(err)
	}
	for range 2 { // a retry adds no event
		if err := admin.FinishBackup(ctx, &vipkvpb.FinishBackupRequest{Job: "nightly", Owner: "test", Error: "disk full"}); err != nil {
			t.Fatal(err)
		}
	}
	c.tenant("last")
	c.waitEvent("tenant", "tenant last was created")
	for want, req := range map[string]*vipkvpb.ListEventsRequest{
		"[info: tenant acme was created warning: tenant acme is being deleted]": {Tenant: "acme"},
		"[error: a run of backup nightly has failed]":                           {Severity: "error", Kinds: []string{"tenant", "backup"}},
	} {
		events, _, err := admin.LatestEvents(ctx, req, 0)
		var got []string
		for _, e := range events {
			got = append(got, e.Severity+": "+e.Text)
		}
		if err != nil || fmt.Sprint(got) != want {
			t.Errorf("%v: %q, %v", req, got, err)
		}
	}
	if _, err := admin.ListEvents(ctx, &vipkvpb.ListEventsRequest{Severity: "fatal"}); !strings.Contains(fmt.Sprint(err), "not one of") {
		t.Errorf("an unknown severity: %v", err)
	}
}
