package txn

import (
	"context"
	"errors"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/rpcerr"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// A suspension may interrupt a transaction, and the tenant's backups then wait for its intents. So the commands that end a
// transaction get the keys of a suspended tenant too. None of them seals a value.

// endsTransaction reports whether the settling or the recovery of a transaction needs the command.
func (c *command) endsTransaction() bool {
	switch c.Message.(type) {
	case *internalpb.SettleRequest, *internalpb.KeepAliveRequest, *internalpb.PushRequest, *vipkvpb.LocksRequest:
		return true
	}
	return false
}

// sealerEvenIfSuspended is Config.SealerFor for such a command.
func (e *Executor) sealerEvenIfSuspended(ctx context.Context, t proto.TenantID) (mvcc.Sealer, error) {
	sealer, err := e.cfg.SealerFor(ctx, t)
	state, inactive := errors.AsType[*rpcerr.TenantStateError](err)
	if inactive && state.GetPhase() == vipkvpb.TenantPhase_TENANT_PHASE_SUSPENDED && e.cfg.BackupSealerFor != nil {
		return e.cfg.BackupSealerFor(ctx, t)
	}
	return sealer, err
}
