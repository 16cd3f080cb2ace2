package custody

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/encryption"
	"github.com/vipkv/vipkv/kv/tenant"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/byterate"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/proto/wait"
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
	// stepTimeout bounds a turn that hangs.
	stepTimeout = 30 * time.Second
	// turnsMax bounds the tenants that have a turn at the same time. One that waits for its standby does not count.
	turnsMax = 8
)

// rotator is what a Keeper remembers between the turns of one rotation. The rotation's goroutine owns it.
type rotator struct {
	*Keeper
	meter byterate.Meter
	pace  *pace // nil unless the tenant has a bound on its lag
}

// Run carries out rotations while this node leads the system range. Each has a goroutine, so one that waits holds up no other.
// Run returns nil when ctx ends.
func (k *Keeper) Run(ctx context.Context) error {
	var all sync.WaitGroup
	defer all.Wait()
	var running sync.Map // has the tenants with a goroutine
	for (wait.Real{}).Sleep(ctx, idlePause) == nil {
		var list []*tenant.Rotation
		if k.leads() {
			list, _ = k.cfg.Registry.Rotations(ctx) // after an error, the next look follows
		}
		k.metrics.set(list)
		for _, rot := range list {
			if _, runs := running.LoadOrStore(rot.Tenant, nil); !runs {
				all.Go(func() {
					defer running.Delete(rot.Tenant)
					(&rotator{Keeper: k}).run(ctx, rot.Tenant)
				})
			}
		}
	}
	return nil
}

func (k *Keeper) leads() bool { return k.cfg.IsLeader() && k.cfg.ClusterVersion.Open(version.Custody) }

// run takes the turns of a tenant's rotation until that ends, its record cannot be read, or the node no longer leads.
func (k *rotator) run(ctx context.Context, id proto.TenantID) {
	for k.turns.Acquire(ctx, struct{}{}) == nil {
		var rot *tenant.Rotation
		if k.leads() {
			rot, _ = k.cfg.Registry.RotationOf(ctx, id) // after an error, Run begins again
		}
		pause := idlePause
		if rot != nil && k.takeTurn(ctx, rot) {
			pause = time.Millisecond
		}
		if k.turns.Release(struct{}{}); rot == nil || (wait.Real{}).Sleep(ctx, pause) != nil {
			return
		}
	}
}

// takeTurn advances a rotation, and reports whether that succeeded. If not, it stores the reason for operators.
func (k *rotator) takeTurn(ctx context.Context, rot *tenant.Rotation) bool {
	limited, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	before := gproto.CloneOf(rot.RotationRecord)
	rot.Progress.Problem = ""
	err := k.advance(limited, rot)
	if err == nil || ctx.Err() != nil {
		return err == nil
	}
	if err.Error() != before.Progress.Problem {
		k.cfg.Logger.Warn("rotating a tenant's keys is held up, trying again", "tenant", rot.Tenant, "error", err)
	}
	// Within a phase, rot has only progress that was made. A new phase must not be stored without its change of keys.
	rot.Progress.Problem = err.Error()
	if rot.Progress.Phase == before.Progress.Phase && !gproto.Equal(rot.RotationRecord, before) {
		_ = k.cfg.Registry.SaveRotation(ctx, rot, nil) // if it fails, the next turn repeats the work
	}
	return false
}

func (k *rotator) advance(ctx context.Context, rot *tenant.Rotation) error {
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
func (k *rotator) continuePass(ctx context.Context, rot *tenant.Rotation) error {
	progress := rot.Progress
	if len(rot.Next) == 0 {
		if progress.Phase == checking { // a recovery may continue this pass on any replica, and would not go back
			if err := k.awaitReplicas(ctx, rot.Tenant); err != nil {
				return err
			}
		}
		rot.Next, rot.PassResealed, progress.PassBytes = keys.Data(keys.TenantPrefix(rot.Tenant)), false, 0
	}
	ranges, err := k.cfg.Ranges(ctx, rot.Tenant)
	if err != nil {
		return err
	}
	before, meter := gproto.CloneOf(rot.RotationRecord), &k.meter
	meter.Observe(progress.PassBytes, 0)
	err = k.resealAtPace(ctx, rot, ranges)
	if len(rot.Next) == 0 {
		progress.Pass = nil
		if err = k.endPass(ctx, rot); err != nil {
			rot.RotationRecord = before // repeat this turn, and not the whole pass
		}
		return err
	}
	if k.cfg.ClusterVersion.Open(version.Resumption) {
		progress.Pass = meter.Observe(progress.PassBytes, ranges.Bytes())
	}
	if err != nil {
		if progress.Pass != nil { // nobody knows when the obstacle ends
			progress.Pass.LeftMs = 0
		}
		return err
	}
	return k.cfg.Registry.SaveRotation(ctx, rot, nil)
}

// endPass retires the old keys after a pass that proves them unused, and otherwise prepares another pass. The first pass
// proves nothing, because a transaction may have committed old values behind it.
func (k *rotator) endPass(ctx context.Context, rot *tenant.Rotation) error {
	if rot.Progress.Phase == resealing || rot.PassResealed {
		rot.Progress.Phase, rot.Progress.PassBytes = checking, 0
		return k.cfg.Registry.SaveRotation(ctx, rot, nil)
	}
	// An earlier leader of the system range may have resealed values during this pass.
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
