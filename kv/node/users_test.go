package node_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/vipkv/vipkv/kv/activity/audit"
	"github.com/vipkv/vipkv/kv/client"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

func TestTokenOfAUserIsBoundAndToldApart(t *testing.T) {
	c := newChatter(t, 1)
	admin := c.admin.Admin()
	c.must(admin.SetRole(t.Context(), "acme", &vipkvpb.Role{Name: "web", Allow: grants("", vipkvpb.Action_ACTION_READ,
		vipkvpb.Action_ACTION_APPEND, vipkvpb.Action_ACTION_AMEND, vipkvpb.Action_ACTION_DELETE)}))
	c.join("room", "ann", "bob")
	signer, room := c.signer("acme"), []byte("room")
	ann := withCredential(t.Context(), outcomeOf(signer.SignFor("ann", "web", time.Now(), 10*time.Minute)).must(t))
	for _, err := range []error{
		outcomeOf(c.Send(ann, &vipkvpb.SendRequest{Stream: room, User: "bob"})).err,
		outcomeOf(c.Inbox(ann, &vipkvpb.InboxRequest{User: "bob"})).err,
		outcomeOf(c.EraseUser(ann, &vipkvpb.EraseUserRequest{User: "bob"})).err,
		outcomeOf(c.Import(ann, &vipkvpb.ImportRequest{Append: &vipkvpb.AppendRequest{Stream: room, Records: []*vipkvpb.Record{{Sender: "bob"}}}})).err,
	} {
		c.must(wantCode(err, codes.PermissionDenied))
	}
	backEnd := withCredential(t.Context(), c.sign(signer, "web", 0))
	outcomeOf(c.Send(backEnd, &vipkvpb.SendRequest{Stream: room, User: "bob"})).must(t)

	var own []*vipkvpb.UserUse
	c.wait("the tenant sees its busiest user", func() error {
		outcomeOf(c.Send(ann, &vipkvpb.SendRequest{Stream: room, Body: make([]byte, 100<<10)})).must(t)
		own = outcomeOf(vipkvpb.NewAccountClient(c.conn).GetOwnQuota(c.ctx, &vipkvpb.GetOwnQuotaRequest{})).must(t).Users
		if len(own) != 1 || own[0].User != "ann" {
			return fmt.Errorf("the users are %v", own)
		}
		return nil
	})
	for _, use := range append(outcomeOf(admin.TopTenants(t.Context(), 0)).must(t), outcomeOf(admin.GetQuota(t.Context(), "acme")).must(t)) {
		if len(use.Users) != 1 || use.Users[0].User != "" || use.Users[0].Pseudonym != own[0].Pseudonym {
			t.Errorf("an operator sees %v, and the tenant %v", use.Users, own)
		}
	}
	c.wait("the audit log has the user's pseudonym", func() error {
		denials, err := audit.List(t.Context(), admin, audit.Filter{Kinds: []string{"denial"}, Limit: 10})
		if !slices.ContainsFunc(denials, func(r audit.Record) bool { return r.Details["user"] == own[0].Pseudonym }) {
			return fmt.Errorf("the denials are %v: %v", denials, err)
		}
		return nil
	})
}

func TestBackupRoleLearnsNoNamesOfConsumers(t *testing.T) {
	c := newChatter(t, 1)
	outcomeOf(vipkvpb.NewWatchClient(c.conn).RegisterConsumer(c.ctx, &vipkvpb.RegisterConsumerRequest{Cursor: []byte("cursor"), Records: true,
		Target: &vipkvpb.WatchTarget{Kind: &vipkvpb.WatchTarget_Stream{Stream: []byte("room")}}})).must(t)
	outcomeOf(vipkvpb.NewKVClient(c.conn).Put(c.ctx, &vipkvpb.PutRequest{Key: []byte("cursor"), Value: []byte("0/")})).must(t)
	for role, named := range map[string]bool{"viewer": true, "backup": false} {
		list := outcomeOf(c.open(c.limited(client.Owner{Admin: true}, role, 0)).Admin().TenantConsumers(t.Context(), "acme")).must(t)
		if len(list) != 1 || (len(list[0].Cursor) > 0) != named || (list[0].Target != nil) != named {
			t.Errorf("the role %s sees %v", role, list)
		}
	}
}
