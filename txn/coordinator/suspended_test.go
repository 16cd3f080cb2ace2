package coordinator_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn"
	"github.com/vipkv/vipkv/txn/coordinator"
	"github.com/vipkv/vipkv/txn/mvcc"
	"github.com/vipkv/vipkv/txn/txntest"
)

// confirmFence returns a timestamp from after the range of a key has confirmed a fence.
func (w *world) confirmFence(key []byte) uint64 {
	w.t.Helper()
	ctx, cancel := context.WithTimeout(w.t.Context(), 15*time.Second)
	defer cancel()
	cmd, err := mvcc.Parse(mvcc.Request{Tenant: tenant, Message: &internalpb.CloseTimestampRequest{Fence: true}})
	if err == nil {
		cmd.Route = mvcc.Route{Key: key}
		_, err = w.Send(ctx, cmd)
	}
	if err != nil {
		w.t.Fatalf("confirm the fence: %v", err)
	}
	now, _ := w.clock.Timestamps(ctx, 1)
	return uint64(now)
}

// keyService fails or hangs once it is down.
type keyService struct {
	down  atomic.Bool
	hangs bool
}

func (k *keyService) sealerFor(ctx context.Context, _ proto.TenantID) (mvcc.Sealer, error) {
	if !k.down.Load() {
		return txntest.Sealer{}, nil
	} else if k.hangs {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	return nil, &rpcerr.KeyUnavailableError{KeyUnavailable: &vipkvpb.KeyUnavailable{}}
}

// A removal waits for the member's lease, and then takes its commit timestamp. If its coordinator is lost, it is aborted.
// Neither needs the tenant's keys.
func TestFenceOutlastsARemovalThatWaitsForALease(t *testing.T) {
	for name, c := range map[string]struct{ lost, noKeys, hangs bool }{
		"committed":                         {},
		"aborted":                           {lost: true},
		"committed without keys":            {noKeys: true},
		"aborted without keys":              {lost: true, noKeys: true},
		"committed while key services hang": {noKeys: true, hangs: true},
		"aborted while key services hang":   {lost: true, noKeys: true, hangs: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				lost, service := c.lost, &keyService{hangs: c.hangs}
				w := newChat(t, func(cfg *txn.Config) { cfg.SealerFor = service.sealerFor })
				for range 2 {
					answer[*vipkvpb.SendResponse](w, &vipkvpb.SendRequest{Stream: []byte(room), User: "ada", Body: make([]byte, 17<<10)})
				}
				w.splitAt(keys.StreamRecord(tenant, []byte(room), 3))
				answer[*internalpb.EditResponse](w, &internalpb.EditRequest{
					Amend: &vipkvpb.AmendRequest{Stream: []byte(room), User: "ada", Seq: 2, Redact: true}})
				remover := w.coordinator(intercepted{w, func(cmd *mvcc.Command) error {
					if _, prewrite := cmd.Message.(*internalpb.PrewriteRequest); lost && !prewrite {
						return errDead
					}
					return nil
				}})
				removed := make(chan uint64)
				go func() {
					resp, _ := remover.SetMembers(t.Context(), tenant, leave(2, "ada"))
					removed <- resp.GetVersion()
				}()
				synctest.Wait()
				service.down.Store(c.noKeys)

				began := time.Now()
				if w.confirmFence(keys.Plain(tenant, nil)); time.Since(began) > 0 {
					t.Errorf("a range without the stream has waited for %v", time.Since(began))
				}
				fenced := w.confirmFence(keys.StreamHead(tenant, []byte(room)))
				if version := <-removed; version > fenced || (version == 0) != lost {
					t.Errorf("the fence was confirmed at %d, and the removal has the version %d", fenced, version)
				}
				w.whole.Drain()
			})
		})
	}
}

// A suspension has left an intent on c. Its transaction has committed if the primary key was written too.
func TestBackupOfASuspendedTenantRecoversItsTransactions(t *testing.T) {
	for name, rows := range map[string]int{"aborted": 0, "committed": 1} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var suspended atomic.Bool
				refusal := &rpcerr.TenantStateError{TenantState: &vipkvpb.TenantState{Phase: vipkvpb.TenantPhase_TENANT_PHASE_SUSPENDED}}
				w := newWorldAt(t, version.Backups, func(cfg *txn.Config) {
					always := cfg.SealerFor
					cfg.BackupSealerFor, cfg.SealerFor = always, func(ctx context.Context, id proto.TenantID) (mvcc.Sealer, error) {
						if suspended.Load() {
							return nil, refusal
						}
						return always(ctx, id)
					}
				})
				dead := w.coordinator(intercepted{w, func(cmd *mvcc.Command) error {
					if _, ok := cmd.Message.(*internalpb.PrewriteRequest); !ok || rows == 0 && writesPrimary(cmd) {
						return errDead
					}
					return nil
				}})
				_, _ = dead.Commit(t.Context(), tenant, write(1, "bc", "1"))
				dead.Drain()
				time.Sleep(time.Minute)
				now := w.commit(write(2, "a", "2")).Version
				synctest.Wait()
				suspended.Store(true)

				ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
				defer cancel()
				page, err := coordinator.Execute[*internalpb.RoundResponse](ctx, w.Send, tenant, &internalpb.RoundRequest{
					Backup: vipkvpb.BackupSection_BACKUP_SECTION_KEYS, To: now, Start: []byte("c"), Limit: 10, MaxBytes: 1 << 20})
				if err != nil || len(page.Changes) != rows {
					t.Errorf("the backup has %v (%v), want %d rows", page, err, rows)
				}
				if _, err := w.whole.Commit(t.Context(), tenant, write(3, "bc", "3")); !errors.Is(err, refusal) {
					t.Errorf("a new transaction ends with %v", err)
				}
				w.whole.Drain()
			})
		})
	}
}
