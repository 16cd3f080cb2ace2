package tenant

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	pb "google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/vipkv/vipkv/encryption"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// fieldIsCopied lists every field of a TenantRecord, and says whether a standby gets it from its primary.
func fieldIsCopied() map[protoreflect.Name]bool {
	return map[protoreflect.Name]bool{
		"phase": true, "created_ms": true, "keys": true, "quota": true, "keep_ms": true, "origin": true,
		"history_from": true, "past": true, "branch": true, "eras": true, "swapped": true,

		"id": false, "customer": false, "successions": false, // these have ids of their own cluster
		"name": false, "suspended_for_swap": false, // these do not change while the tenant is paired
		"pair_role": false, "generation": false,
	}
}

// CreateStandbys makes a tenant for each record, with adjacent ids. The tenants are restoring until AdoptRecords. taken has
// the records whose names belong to other tenants.
func (r *Registry) CreateStandbys(ctx context.Context, pairs []*internalpb.PairRecord) (taken []*internalpb.PairRecord, err error) {
	var free []*internalpb.PairRecord
	for _, p := range pairs {
		_, err := r.Get(ctx, p.Name)
		if _, missing := errors.AsType[*NotFoundError](err); missing || p.Replaces != 0 {
			free = append(free, p)
		} else if err != nil {
			return nil, err
		} else {
			taken = append(taken, p)
		}
	}
	for chunk := range slices.Chunk(free, pairsPerCommit) {
		if err := r.createStandbys(ctx, chunk); err != nil {
			return nil, fmt.Errorf("create standbys: %w", err)
		}
	}
	return taken, nil
}

func (r *Registry) createStandbys(ctx context.Context, pairs []*internalpb.PairRecord) error {
	alloc := &internalpb.AllocatorRecord{Next: 1}
	stored, err := getRecord(ctx, r.cfg.KV, allocKey, alloc)
	if err != nil {
		return err
	}
	if alloc.Next+uint64(len(pairs)) > uint64(keys.InternalTenant) {
		return errors.New("no tenant ids are left")
	}
	customers, err := r.formerCustomers(ctx, pairs)
	w := writes{err: err}
	w.require(allocKey, stored)
	for _, p := range pairs {
		p.Tenant = uint32(alloc.Next)
		alloc.Next++
		name := standbyName(p)
		w.require(nameKey(name), 0)
		w.require(numbered(idPrefix, p.Tenant), 0)
		w.put(nameKey(name), &internalpb.TenantRecord{Id: p.Tenant, Name: name})
		w.put(numbered(idPrefix, p.Tenant), &internalpb.TenantRecord{Id: p.Tenant, Name: name, Phase: restoring,
			PairRole: p.Role, Generation: p.Generation, Customer: customers[p.Domain]})
		w.put(numbered(pairPrefix, p.Tenant), p)
	}
	w.put(allocKey, alloc)
	w.touch(fencesKey)
	return w.commit(ctx, r.unguarded)
}

// AdoptRecords gives a standby its primary's records in one Commit, which also makes the given mutations. It does nothing if
// the tenant's PairRecord differs from p, or if it has newer records. The Commit also removes the copy that p replaces.
func (r *Registry) AdoptRecords(ctx context.Context, p *internalpb.PairRecord, c *internalpb.CopiedRecords, also ...Mutation) error {
	if c.Tenant.GetKeys().GetDomainId() != p.Domain || !Pairable(c.Tenant) {
		return errors.New("the primary has sent the record of another tenant")
	}
	return retryChange(func() error {
		w := &writes{mutations: slices.Clip(also)}
		present, mark, record := new(internalpb.PairRecord), new(internalpb.CopyMark), new(internalpb.TenantRecord)
		for prefix, into := range map[string]pb.Message{pairPrefix: present, markPrefix: mark, idPrefix: record} {
			stored, err := getRecord(ctx, r.cfg.KV, numbered(prefix, p.Tenant), into)
			if err != nil {
				return err
			}
			w.require(numbered(prefix, p.Tenant), stored)
		}
		if !pb.Equal(present, p) || mark.At > c.Mark.GetAt() {
			return nil
		}
		if p.Replaces != 0 {
			if ok, err := r.replaceKept(ctx, w, p, record); err != nil || !ok {
				return err
			}
		}
		t := proto.TenantID(p.Tenant)
		w.put(numbered(markPrefix, p.Tenant), c.Mark)
		w.err = cmp.Or(r.adoptRecord(ctx, w, record, c), r.adoptAccess(ctx, w, t, c.Access), r.adoptRoles(ctx, w, t, c.Roles), w.err)
		w.keepLast()
		return w.commit(ctx, r.unguarded)
	})
}

func (r *Registry) adoptRecord(ctx context.Context, w *writes, record *internalpb.TenantRecord, c *internalpb.CopiedRecords) error {
	next := pb.CloneOf(record)
	to, from := next.ProtoReflect(), pb.CloneOf(c.Tenant).ProtoReflect()
	for name, copied := range fieldIsCopied() {
		if f := to.Descriptor().Fields().ByName(name); copied && from.Has(f) {
			to.Set(f, from.Get(f))
		} else if copied {
			to.Clear(f)
		}
	}
	if record.Keys != nil && record.Keys.Generation >= next.Keys.Generation {
		next.Keys = record.Keys // they differ at most in their root key
	} else if err := r.adoptKeys(ctx, w, next, c.Pair.GetClusterId()); err != nil {
		return err
	}
	if pb.Equal(next, record) {
		return nil
	}
	w.put(numbered(idPrefix, next.Id), next)
	fence, err := r.fenceMutations(ctx, next)
	w.mutations = append(w.mutations, fence...)
	limit, shared := next.Quota.GetStorageBytes(), new(internalpb.QuotasRecord)
	if err != nil || limit == 0 {
		return err
	}
	stored, err := getRecord(ctx, r.cfg.KV, quotasKey, shared)
	if shared.StorageMin == 0 || limit < shared.StorageMin {
		shared.StorageMin = limit
		w.require(quotasKey, stored)
		w.put(quotasKey, shared)
	}
	return err
}

// adoptKeys wraps the keys in record with this cluster's root key. The peer's external keys become this cluster's, because
// only the cluster that is left with the tenant can shred it.
func (r *Registry) adoptKeys(ctx context.Context, w *writes, record *internalpb.TenantRecord, peer string) error {
	for _, kek := range record.Keys.Keks {
		if kek.MadeBy == peer {
			kek.MadeBy = r.cfg.Cluster
		}
	}
	for _, holder := range record.Keys.Former {
		if holder.MadeBy == peer {
			holder.MadeBy = r.cfg.Cluster
		}
	}
	root, stored, err := r.rootKey(ctx)
	if err != nil {
		return err
	}
	w.require(RootKeyRecordKey, stored)
	record.Keys, err = encryption.Rewrap(ctx, r.cfg.Service, root.Id, record.Keys)
	return err
}

func (r *Registry) adoptAccess(ctx context.Context, w *writes, t proto.TenantID, a *internalpb.Access) error {
	entries, err1 := r.entriesOf(a, t)
	listed, err2 := r.listedKeys(ctx, t)
	if err := cmp.Or(err1, err2); err != nil {
		return err
	}
	freed := w.deleted() // by the copy that the tenant replaces
	for _, e := range entries {
		if freed[e.checked.Key] {
			w.mutations = append(w.mutations, e.checked, e.listed)
			continue
		}
		if listed[e.listed.Key] != "" {
			delete(listed, e.listed.Key)
			continue
		}
		if _, _, taken, err := r.cfg.KV.Get(ctx, e.checked.Key); err != nil || taken {
			return cmp.Or(err, fmt.Errorf("%s belongs to another tenant of the standby's cluster; revoke it there", e.checked.Key))
		}
		w.require(e.checked.Key, 0)
		w.mutations = append(w.mutations, e.checked, e.listed)
	}
	for entry, checked := range listed {
		w.delete(entry, checked)
	}
	return nil
}

func (r *Registry) adoptRoles(ctx context.Context, w *writes, t proto.TenantID, roles []*vipkvpb.Role) error {
	stored, err := r.Roles(ctx, t)
	left := map[string]*vipkvpb.Role{}
	for _, role := range stored {
		left[role.Name] = role
	}
	for _, role := range roles {
		if err = cmp.Or(err, checkRoleName(role.Name)); !pb.Equal(left[role.Name], role) {
			w.put(roleKey(t, role.Name), role)
		}
		delete(left, role.Name)
	}
	for name := range left {
		w.delete(roleKey(t, name))
	}
	return err
}

// RecordsFor returns what a standby needs of a tenant, except its mark and barriers.
func (r *Registry) RecordsFor(ctx context.Context, t proto.TenantID) (c *internalpb.CopiedRecords, err error) {
	c = &internalpb.CopiedRecords{Pair: new(internalpb.PairRecord)}
	if c.Tenant, err = r.WithStarts(ctx, t); err != nil {
		return nil, err
	}
	c.Tenant.Swapped = hasSwapped(c.Tenant)
	if c.Access, err = r.readAccess(ctx, c.Tenant); err != nil {
		return nil, err
	}
	if c.Roles, err = r.Roles(ctx, t); err != nil {
		return nil, err
	}
	_, err = getRecord(ctx, r.cfg.KV, numbered(pairPrefix, uint32(t)), c.Pair)
	return c, err
}
