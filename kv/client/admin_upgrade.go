package client

import (
	"context"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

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
