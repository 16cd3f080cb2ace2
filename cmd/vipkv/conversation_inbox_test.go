package main

import (
	"context"
	"encoding/json"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/kv/client/clienttest"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// A node of release 0.6.0 ignores the option, so the lack of badges shows only after its wait.
func TestInboxWithoutBadgesWaitsOnlyOnce(t *testing.T) {
	cluster := clienttest.Start(t, 1)
	credential := cluster.Tenant("t")
	cluster.After(func(_ context.Context, c clienttest.Call) error {
		if r, ok := c.Request.(*vipkvpb.InboxRequest); ok && r.Badges {
			return status.Error(codes.FailedPrecondition, "no badges")
		}
		return nil
	})
	run := func(command string) string {
		t.Helper()
		code, out, errs := vipkv(t, "", append(strings.Fields(command), "-e", cluster.Endpoints()[0], "--credential", credential)...)
		if code != cli.ExitOK || strings.Contains(out, "badge") {
			t.Fatalf("%s: exit %d: %s%s", command, code, out, errs)
		}
		return out
	}
	run("conversation add room ada")
	var synced struct{ Token string }
	if err := json.Unmarshal([]byte(run("conversation inbox --user ada --sync --json")), &synced); err != nil {
		t.Fatal(err)
	}
	run("conversation inbox --user ada --wait 200ms --since " + synced.Token)
	calls := cluster.Calls("Inbox")
	if r := calls[len(calls)-1].Request.(*vipkvpb.InboxRequest); r.Badges || r.WaitMs != 0 {
		t.Errorf("the second request is %v", r)
	}
}
