package client

import (
	"context"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// ListSettings returns the cluster's settings, the values that single nodes have pinned, and the last 100 changes.
func (a *Admin) ListSettings(ctx context.Context) (*vipkvpb.Settings, error) {
	req := &vipkvpb.ListSettingsRequest{}
	return callAdmin(ctx, a, vipkvpb.AdminClient.ListSettings, req, call{name: "list settings"})
}

// ChangeSettings gives settings of the cluster new values, such as {"lost-after": "5m"}, and returns those named in
// reset to their defaults. It makes all changes or none. The nodes get them with their next heartbeats; Settings.Behind
// lists those that have not yet.
//
// It fails with *rpcerr.InvalidArgumentError for an unknown name or a bad value, and with the status code
// FailedPrecondition until the cluster's upgrade is finished. Making the same change again adds no revision.
func (a *Admin) ChangeSettings(ctx context.Context, values map[string]string, reset ...string) (*vipkvpb.Settings, error) {
	req := &vipkvpb.ChangeSettingsRequest{Values: values, Defaults: reset}
	return callAdmin(ctx, a, vipkvpb.AdminClient.ChangeSettings, req, call{name: "change settings", writes: true})
}
