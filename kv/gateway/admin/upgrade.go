package admin

import (
	"context"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// Upgrades gives Admin access to the cluster's version, which the placement driver keeps.
type Upgrades interface {
	// UpgradeStatus returns the state of the upgrade, whichever binary the driver runs.
	UpgradeStatus(ctx context.Context) (*vipkvpb.Upgrade, error)
	// FinishUpgrade begins to raise the cluster's version.
	FinishUpgrade(ctx context.Context, req *vipkvpb.FinishUpgradeRequest) (*vipkvpb.Upgrade, error)
}

// UpgradeStatus implements vipkvpb.AdminServer.
func (a *Admin) UpgradeStatus(ctx context.Context, _ *vipkvpb.UpgradeStatusRequest) (*vipkvpb.Upgrade, error) {
	return a.Upgrades.UpgradeStatus(ctx)
}

// FinishUpgrade implements vipkvpb.AdminServer.
func (a *Admin) FinishUpgrade(ctx context.Context, req *vipkvpb.FinishUpgradeRequest) (*vipkvpb.Upgrade, error) {
	if a.Pairs != nil {
		if err := a.Pairs.CheckUpgrade(ctx, req.Version); err != nil {
			return nil, err
		}
	}
	return a.Upgrades.FinishUpgrade(ctx, req)
}
