package tenant

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	pb "google.golang.org/protobuf/proto"

	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// WasSuperseded is the reason in the PairRecord of a copy that was superseded before its removal or its promotion.
const WasSuperseded = "superseded"

// RemoveCopy is the change for ChangePairs that deletes a copy.
func RemoveCopy(p *internalpb.PairRecord) {
	if p.Role == superseded {
		p.Reason = WasSuperseded
	}
	p.Role, p.Step, p.Unswept, p.Erasing = unpaired, internalpb.PairRecord_REMOVED, true, false
}

// standbyName returns the name of a new standby. A copy that it will replace still has the primary's.
func standbyName(p *internalpb.PairRecord) string {
	if p.Replaces == 0 {
		return p.Name
	}
	return fmt.Sprintf("%.40s.next-%d", p.Name, p.Tenant)
}

// replaceKept adds the writes that remove a kept copy, and give its name to the standby with p and record. ok is false if that
// copy was promoted or removed.
func (r *Registry) replaceKept(ctx context.Context, w *writes, p *internalpb.PairRecord, record *internalpb.TenantRecord) (ok bool, _ error) {
	old, oldRecord := new(internalpb.PairRecord), new(internalpb.TenantRecord)
	key, recordKey := numbered(pairPrefix, p.Replaces), numbered(idPrefix, p.Replaces)
	stored, err1 := getRecord(ctx, r.cfg.KV, key, old)
	recordStored, err2 := getRecord(ctx, r.cfg.KV, recordKey, oldRecord)
	if err := cmp.Or(err1, err2); err != nil || !old.Kept || !Elsewhere(old.Role) {
		return false, err
	}
	RemoveCopy(old)
	err := r.changeRole(ctx, w, oldRecord, old)
	w.require(key, stored)
	w.put(key, old)
	w.require(recordKey, recordStored)
	w.put(recordKey, oldRecord)

	w.delete(nameKey(record.Name))
	p = pb.CloneOf(p)
	record.Name, p.Replaces = p.Name, 0
	w.put(nameKey(p.Name), &internalpb.TenantRecord{Id: p.Tenant, Name: p.Name})
	w.put(numbered(pairPrefix, p.Tenant), p)
	w.touch(fencesKey)
	return true, err
}

// deleted returns the keys that w deletes so far.
func (w *writes) deleted() map[string]bool {
	keys := map[string]bool{}
	for _, m := range w.mutations {
		keys[m.Key] = m.Delete
	}
	return keys
}

// keepLast drops all but the last mutation of each key.
func (w *writes) keepLast() {
	slices.Reverse(w.mutations)
	slices.SortStableFunc(w.mutations, func(a, b Mutation) int { return cmp.Compare(a.Key, b.Key) })
	w.mutations = slices.CompactFunc(w.mutations, func(a, b Mutation) bool { return a.Key == b.Key })
}
