package expiry

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	pb "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/kv/tenant"
	"github.com/vipkv/vipkv/proto/rpcerr"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

const (
	usePrefix = "tenant/expiring/"
	// noticeMaxMs is the longest notice period.
	noticeMaxMs = int64(7 * 24 * time.Hour / time.Millisecond)
	// A use counts for a quarter of the notice period, so that a daily job keeps a warning of a week alive, and at least for countsMinMs.
	countsMinMs = int64(5 * time.Minute / time.Millisecond)
	// changesMax bounds the records that one look writes, and those that it deletes.
	changesMax = 250
)

// noticeMs returns the length of a credential's notice period.
func noticeMs(c tenant.CredentialInfo) int64 {
	lifetimeMs := c.ExpiresMs - c.CreatedMs
	if lifetimeMs <= 0 { // the node that created it had a wrong clock
		return noticeMaxMs
	}
	return min(lifetimeMs/4, noticeMaxMs)
}

// use is a record under usePrefix.
type use struct {
	*internalpb.CredentialUse
	keyID   string
	version uint64 // 0 if this look has written it
}

// ageMs is also large for a use far in the future, which remains when an operator has set the calendar back.
func (u use) ageMs(nowMs int64) int64 { return max(nowMs-u.UsedMs, u.UsedMs-nowMs) }

// uses has the records by key id.
type uses map[string]use

func readUses(ctx context.Context, kv tenant.SystemKV) (uses, error) {
	items, err := kv.Scan(ctx, usePrefix)
	if err != nil {
		return nil, fmt.Errorf("list %s: %w", usePrefix, err)
	}
	all := make(uses, len(items))
	for _, item := range items {
		u := use{new(internalpb.CredentialUse), item.Key[len(usePrefix):], item.Version}
		if err := pb.Unmarshal(item.Value, u.CredentialUse); err != nil {
			return nil, fmt.Errorf("read %s: %w", item.Key, err)
		}
		all[u.keyID] = u
	}
	return all, nil
}

// divide returns the uses that still count, ordered by expiry, and the others.
func (all uses) divide(nowMs int64) (current, obsolete []use) {
	for _, u := range all {
		if u.ageMs(nowMs) < u.CountsMs {
			current = append(current, u)
		} else {
			obsolete = append(obsolete, u)
		}
	}
	slices.SortFunc(current, func(a, b use) int {
		return cmp.Or(cmp.Compare(a.ExpiresMs, b.ExpiresMs), cmp.Compare(a.keyID, b.keyID))
	})
	return current, obsolete
}

// takeUses adds this node's new uses to w.unsaved. It leaves out those of which any node has stored a recent one, so that a record is
// written about 16 times in a notice period.
func (w *Watcher) takeUses(stored uses, nowMs int64) {
	maps.DeleteFunc(w.early, func(_ string, beginsMs int64) bool { return beginsMs <= nowMs })
	for keyID, expiresMs := range w.cfg.TakeUsed() {
		if _, early := w.early[keyID]; !early && expiresMs-nowMs <= noticeMaxMs {
			w.unsaved[keyID] = true
		}
	}
	maps.DeleteFunc(w.unsaved, func(keyID string, _ bool) bool {
		u, found := stored[keyID]
		return found && u.ageMs(nowMs) < u.CountsMs/4
	})
}

// saveUses stores up to changesMax uses from w.unsaved, and adds them to all. The next look finds them stored, or tries again.
func (w *Watcher) saveUses(ctx context.Context, all uses, nowMs int64) error {
	ctx, cancel := context.WithTimeout(ctx, readTimeMax)
	defer cancel()
	var puts []tenant.Mutation
	keyIDs := slices.Collect(maps.Keys(w.unsaved)) // in random order, so that nodes rarely repeat each other's work
	for _, keyID := range keyIDs[:min(len(keyIDs), changesMax)] {
		c, _, err := w.cfg.Registry.FindCredential(ctx, keyID)
		switch beginsMs := c.ExpiresMs - noticeMs(c); {
		case isNotFound(err):
			delete(w.unsaved, keyID)
		case err != nil:
			return err
		case nowMs < beginsMs:
			delete(w.unsaved, keyID)
			w.early[keyID] = beginsMs
		default:
			record := &internalpb.CredentialUse{ExpiresMs: c.ExpiresMs, UsedMs: nowMs, CountsMs: max(noticeMs(c)/4, countsMinMs)}
			value, err := pb.Marshal(record)
			if err != nil {
				return err
			}
			all[keyID] = use{CredentialUse: record, keyID: keyID}
			puts = append(puts, tenant.Mutation{Key: usePrefix + keyID, Value: value})
		}
	}
	if len(puts) == 0 {
		return nil
	}
	return w.cfg.KV.Commit(ctx, nil, puts)
}

// deleteUses deletes up to changesMax records. If another node has changed one meanwhile, it leaves them to the next look.
func deleteUses(ctx context.Context, kv tenant.SystemKV, list []use) error {
	if len(list) == 0 {
		return nil
	}
	var unchanged []tenant.Condition
	var deletes []tenant.Mutation
	for _, u := range list[:min(len(list), changesMax)] {
		unchanged = append(unchanged, tenant.Condition{Key: usePrefix + u.keyID, Version: u.version})
		deletes = append(deletes, tenant.Mutation{Key: usePrefix + u.keyID, Delete: true})
	}
	if err := kv.Commit(ctx, unchanged, deletes); !errors.As(err, new(*rpcerr.ConditionFailedError)) {
		return err
	}
	return nil
}
