package coordinator_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn"
	"github.com/vipkv/vipkv/txn/coordinator"
	"github.com/vipkv/vipkv/txn/mvcc"
)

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
