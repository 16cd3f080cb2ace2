package txn

import (
	"context"
	"errors"
	"time"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/storage"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/proto/wait"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// A suspension or the outage of a key service may interrupt a transaction, and the tenant's fence and backups then wait for its
// intents. So the commands that end a transaction also work without the tenant's keys. None of them seals or opens a value. The
// keys only let the leader push the committed values to watches, which otherwise read them.

// keyPatience is how long such a command waits for a key service.
const keyPatience = 250 * time.Millisecond

// endsTransaction reports whether the settling or the recovery of a transaction needs the command.
func (c *command) endsTransaction() bool {
	switch c.Message.(type) {
	case *internalpb.SettleRequest, *internalpb.KeepAliveRequest, *internalpb.PushRequest, *vipkvpb.LocksRequest:
		return true
	}
	return false
}

// sealerIfAvailable is Config.SealerFor for such a command. It still refuses a tenant that is being deleted.
func (e *Executor) sealerIfAvailable(ctx context.Context, t proto.TenantID) (mvcc.Sealer, error) {
	limited, cancel := wait.WithLazyTimeout(ctx, e.cfg.Wait, keyPatience)
	defer cancel()
	sealer, err := e.cfg.SealerFor(limited, t)
	if err == nil || ctx.Err() != nil {
		return sealer, err
	}
	_, noKey := errors.AsType[*rpcerr.KeyUnavailableError](err)
	state, inactive := errors.AsType[*rpcerr.TenantStateError](err)
	if noKey || limited.Err() != nil || inactive && state.GetPhase() == vipkvpb.TenantPhase_TENANT_PHASE_SUSPENDED {
		return &missingKeys{err}, nil
	}
	return nil, err
}

// missingKeys is a sealer that fails with the reason why a tenant's keys are missing.
type missingKeys struct{ reason error }

func (m *missingKeys) Seal([]byte, storage.Meta, []byte) ([]byte, error) { return nil, m.reason }
func (m *missingKeys) Open([]byte, storage.Meta, []byte) ([]byte, error) { return nil, m.reason }
