package custody

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/vipkv/vipkv/encryption"
	"github.com/vipkv/vipkv/kv/tenant"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/proto/wait"
	"github.com/vipkv/vipkv/txn/mvcc"
)

const (
	distributing = vipkvpb.KeyRotationPhase_KEY_ROTATION_PHASE_DISTRIBUTING
	switching    = vipkvpb.KeyRotationPhase_KEY_ROTATION_PHASE_SWITCHING
	resealing    = vipkvpb.KeyRotationPhase_KEY_ROTATION_PHASE_RESEALING
	checking     = vipkvpb.KeyRotationPhase_KEY_ROTATION_PHASE_CHECKING
	retiring     = vipkvpb.KeyRotationPhase_KEY_ROTATION_PHASE_RETIRING
)

const (
	// idlePause is the time between two looks for work, and before a failed step is repeated.
	idlePause = 2 * time.Second
	// turnTime is how long one tenant is resealed before its progress is saved and the next tenant has its turn.
	turnTime = time.Second
	// stepTimeout bounds a turn that hangs.
	stepTimeout = 30 * time.Second
	// restFactor is how many times as long as a command took the next one waits, to leave the range to clients.
	restFactor = 2
)

// Run carries out rotations while this node leads the system range. It returns nil when ctx ends.
func (k *Keeper) Run(ctx context.Context) error {
	for pause := idlePause; (wait.Real{}).Sleep(ctx, pause) == nil; {
		pause = idlePause
		if !k.cfg.IsLeader() || !k.cfg.ClusterVersion.Open(version.Custody) {
			continue
		}
		list, _ := k.cfg.Registry.Rotations(ctx) // after an error, the next look follows
		for _, rot := range list {
			if k.takeTurn(ctx, rot) {
				pause = time.Millisecond
			}
		}
	}
	return nil
}

// takeTurn advances a rotation, and reports whether that succeeded. If not, it stores the reason for operators.
func (k *Keeper) takeTurn(ctx context.Context, rot *tenant.Rotation) bool {
	turn, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	phase, known, next := rot.Progress.Phase, rot.Progress.Problem, rot.Next
	rot.Progress.Problem = ""
	err := k.advance(turn, rot)
	if err == nil || ctx.Err() != nil {
		return err == nil
	}
	if err.Error() != known {
		k.cfg.Logger.Warn("rotating a tenant's keys is held up, trying again", "tenant", rot.Tenant, "error", err)
	}
	// Within a phase, rot has only progress that was made. A new phase must not be stored without its change of keys.
	if rot.Progress.Phase == phase && (err.Error() != known || !bytes.Equal(rot.Next, next)) {
		rot.Progress.Problem = err.Error()
		_ = k.cfg.Registry.SaveRotation(ctx, rot, nil) // if it fails, the next turn repeats the work
	}
	return false
}

func (k *Keeper) advance(ctx context.Context, rot *tenant.Rotation) error {
	registry, progress := k.cfg.Registry, rot.Progress
	record, err := registry.ByID(ctx, rot.Tenant)
	if _, gone := errors.AsType[*tenant.NotFoundError](err); gone || err == nil && record.Keys == nil {
		return registry.EndRotation(ctx, rot)
	}
	if err != nil {
		return err
	}
	details := map[string]string{"data_key": fmt.Sprint(progress.DataKey), "key_service": encryption.ServiceOf(record.Keys)}
	switch progress.Phase {
	case distributing:
		if err := k.syncEverywhere(ctx, record); err != nil {
			return err
		}
		if err := k.awaitReplicas(ctx, proto.SystemTenant); err != nil {
			return err
		}
		if err := k.awaitStandby(ctx, rot.Tenant); err != nil {
			return err
		}
		progress.Phase = switching
		return registry.SaveRotation(ctx, rot, encryption.ActivateNewest)
	case switching:
		if err := k.syncEverywhere(ctx, record); err != nil {
			return err
		}
		progress.Phase = resealing
		if err = registry.SaveRotation(ctx, rot, nil); err == nil {
			k.audit("ActivateKey", rot.Tenant, details)
		}
		return err
	case resealing, checking:
		return k.continuePass(ctx, rot)
	case retiring:
		if err := k.cfg.EraseHistory(ctx, tenant.RecordKey(rot.Tenant)); err != nil {
			return fmt.Errorf("erase the old keys: %w", err)
		}
		// After a move, this ends the nodes' checks with the old service. A node that misses it catches up by itself.
		_ = k.syncEverywhere(ctx, record)
		if err = registry.EndRotation(ctx, rot); err == nil {
			k.audit("RetireKeys", rot.Tenant, details)
			k.cfg.Logger.Info("a tenant's keys are rotated", "tenant", rot.Tenant)
		}
		return err
	default:
		return fmt.Errorf("the phase %d is unknown to this node", progress.Phase)
	}
}

// continuePass reseals for one turn, and saves the progress.
func (k *Keeper) continuePass(ctx context.Context, rot *tenant.Rotation) error {
	progress := rot.Progress
	if len(rot.Next) == 0 {
		if progress.Phase == checking { // a recovery may continue this pass on any replica, and would not go back
			if err := k.awaitReplicas(ctx, rot.Tenant); err != nil {
				return err
			}
		}
		rot.Next, rot.PassResealed, progress.PassBytes = keys.Data(keys.TenantPrefix(rot.Tenant)), false, 0
	}
	req := &internalpb.ResealRequest{Dek: progress.DataKey, From: rot.Next}
	for began := time.Now(); time.Since(began) < turnTime || len(req.Last) > 0; {
		sent := time.Now()
		resp, err := k.reseal(ctx, rot.Tenant, req)
		if err != nil {
			return err
		}
		rot.Next, rot.PassResealed = resp.Next, rot.PassResealed || len(resp.Last) > 0
		progress.PassBytes, progress.Resealed = progress.PassBytes+resp.Bytes, progress.Resealed+resp.Resealed
		if len(rot.Next) == 0 {
			return k.endPass(ctx, rot)
		}
		req = &internalpb.ResealRequest{Dek: req.Dek, From: resp.Next, Last: resp.Last}
		if err := (wait.Real{}).Sleep(ctx, min(restFactor*time.Since(sent), turnTime)); err != nil {
			return err
		}
	}
	return k.cfg.Registry.SaveRotation(ctx, rot, nil)
}

// endPass retires the old keys after a pass that proves them unused, and otherwise prepares another pass. The first pass
// proves nothing, because a transaction may have committed old values behind it.
func (k *Keeper) endPass(ctx context.Context, rot *tenant.Rotation) error {
	if rot.Progress.Phase == resealing || rot.PassResealed {
		rot.Progress.Phase, rot.Progress.PassBytes = checking, 0
		return k.cfg.Registry.SaveRotation(ctx, rot, nil)
	}
	// A turn of this pass may have resealed values, and then failed before it saved that.
	if err := k.awaitReplicas(ctx, rot.Tenant); err != nil {
		return err
	}
	if err := k.awaitStandby(ctx, rot.Tenant); err != nil {
		return err
	}
	rot.Progress.Phase = retiring
	return k.cfg.Registry.SaveRotation(ctx, rot, func(tk *internalpb.TenantKeys) *internalpb.TenantKeys {
		return encryption.RetireOlder(tk, time.Now())
	})
}

func (k *Keeper) reseal(ctx context.Context, t proto.TenantID, req *internalpb.ResealRequest) (*internalpb.ResealResponse, error) {
	cmd, err := mvcc.Parse(mvcc.Request{Tenant: t, Message: req, NoWait: true})
	if err != nil {
		return nil, err
	}
	resp, err := k.cfg.Send(ctx, cmd)
	if err != nil {
		return nil, fmt.Errorf("reseal: %w", err)
	}
	if done := mvcc.AnswerOf[*internalpb.ResealResponse](resp); done != nil {
		return done, nil
	}
	return nil, errors.New("a transaction that was written under an old key has not ended yet")
}
