package client

import (
	"context"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// EraseUser is Client.EraseUser for any tenant. It also works while the tenant waits for ConfirmRecovery, so that lost
// erasures can be repeated before users return.
func (a *Admin) EraseUser(ctx context.Context, tenant, user string, o EraseOptions) (Erased, error) {
	return eraseInSteps(o, func(token []byte) (*vipkvpb.EraseUserResponse, error) {
		return callRestore(ctx, a, vipkvpb.RestoreClient.EraseTenantUser,
			&vipkvpb.EraseTenantUserRequest{Tenant: tenant, User: user, ResumeToken: token},
			call{name: "erase user", writes: true, extraTime: eraseStepTime})
	})
}
