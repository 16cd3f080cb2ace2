package tenant

import (
	"context"
	"errors"
	"time"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/input"
	"github.com/vipkv/vipkv/proto/version"
)

// Retention returns the default retention of a tenant's streams in milliseconds; 0: forever. enforced is false unless the
// tenant is active and served here. A restore may still lack a change of a retention, and a standby gets the truncations of
// its primary.
func (r *Registry) Retention(ctx context.Context, id proto.TenantID) (keepMs int64, enforced bool, err error) {
	record, err := r.ByID(ctx, id)
	if _, gone := errors.AsType[*NotFoundError](err); gone {
		return 0, false, nil
	} else if err != nil {
		return 0, false, err
	}
	return record.KeepMs, record.Phase == active && !Elsewhere(record.PairRole), nil
}

// SetRetention sets the default retention of a tenant's streams. Errors: *NotFoundError, *DeletingError,
// *version.ClosedError.
func (r *Registry) SetRetention(ctx context.Context, name string, keepMs int64) error {
	if err := r.cfg.ClusterVersion.Require(version.Conversations, "a default retention"); err != nil {
		return err
	}
	return retryChange(func() error { return r.trySetRetention(ctx, name, keepMs) })
}

func (r *Registry) trySetRetention(ctx context.Context, name string, keepMs int64) error {
	record, unchanged, err := r.forChange(ctx, name)
	if err != nil {
		return err
	}
	if record.KeepMs == keepMs {
		return nil
	}
	if err := r.notePast(ctx, record); err != nil {
		return err
	}
	record.KeepMs = keepMs
	m, err := putRecord(unchanged.Key, record)
	if err != nil {
		return err
	}
	return r.cfg.KV.Commit(ctx, []Condition{unchanged}, []Mutation{m})
}

// RetentionText returns "forever", or a text such as "for 30d".
func RetentionText(keepMs int64) string {
	if keepMs == 0 {
		return "forever"
	}
	return "for " + input.FormatDuration(time.Duration(keepMs)*time.Millisecond)
}
