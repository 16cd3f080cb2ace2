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

// UpgradeStatus returns the cluster's version, and the step and the nodes that an upgrade waits for. A node whose
// binary knows only version 1 answers with the status code Unimplemented.
func (a *Admin) UpgradeStatus(ctx context.Context) (*vipkvpb.Upgrade, error) {
	req := &vipkvpb.UpgradeStatusRequest{}
	return callAdmin(ctx, a, vipkvpb.AdminClient.UpgradeStatus, req, call{name: "upgrade status"})
}

// FinishUpgrade begins to raise the cluster to a version; 0 means the newest that its nodes know. This cannot be
// undone: older binaries refuse the data directories afterwards. The cluster takes the remaining steps by itself, and
// UpgradeStatus shows them. The call fails with the status code FailedPrecondition while a node runs a binary that does
// not know the version. Calling it again is harmless.
func (a *Admin) FinishUpgrade(ctx context.Context, version uint32) (*vipkvpb.Upgrade, error) {
	req := &vipkvpb.FinishUpgradeRequest{Version: version}
	return callAdmin(ctx, a, vipkvpb.AdminClient.FinishUpgrade, req, call{name: "finish the upgrade", writes: true})
}
