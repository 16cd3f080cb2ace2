package tenant

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	pb "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/encryption"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// Replacement is a pair of tenants, of which By takes the place of Old.
type Replacement struct {
	Old, By *internalpb.TenantRecord
	Done    bool // the two have swapped their names already

	unchanged []Condition // of Old, and of By
	keepMs    int64       // the default retention that By gets
}

// CheckReplacement reads the tenants of a request, and returns an error unless one can replace the other.
func (r *Registry) CheckReplacement(ctx context.Context, req *vipkvpb.ReplaceTenantRequest) (*Replacement, error) {
	if err := r.cfg.ClusterVersion.Require(version.Restores, "replacing a tenant"); err != nil {
		return nil, err
	}
	if req.Name == req.By {
		return nil, rpcerr.Invalid("by", "a tenant cannot replace itself")
	}
	old, oldUnchanged, err := r.forChange(ctx, req.Name)
	if err != nil {
		return nil, err
	}
	by, byUnchanged, err := r.forChange(ctx, req.By)
	switch {
	case err != nil:
		return nil, err
	case old.Id == req.ById && by.Id == req.Id:
		return &Replacement{Old: by, By: old, Done: true}, nil
	case old.Id != req.Id || by.Id != req.ById || old.Name != req.Name || by.Name != req.By:
		return nil, status.Error(codes.FailedPrecondition, "one of the two names belongs to another tenant by now")
	case old.PairRole != unpaired:
		return nil, errPaired(req.Name)
	case by.PairRole != unpaired:
		return nil, errPaired(req.By)
	case old.Phase == restoring:
		return nil, errRestoring(req.Name)
	case by.Phase == restoring:
		return nil, errRestoring(req.By)
	case by.Phase != active:
		return nil, status.Errorf(codes.FailedPrecondition, "tenant %q is suspended, as a replaced tenant is; "+
			"to put it in the place of %q, first run `vipkv tenant resume %[1]s`", req.By, req.Name)
	}
	if service := encryption.ServiceOf(old.Keys); service != encryption.KeyfileService && service != encryption.ServiceOf(by.Keys) {
		return nil, status.Errorf(codes.FailedPrecondition, "the keys of tenant %q lie in the key service %s, and those of %q "+
			"do not; see `vipkv tenant key --help`", req.Name, service, req.By)
	}
	keepMs, err := retentionAfter(req, old, by)
	if err != nil {
		return nil, err
	}
	return &Replacement{Old: old, By: by, unchanged: []Condition{oldUnchanged, byUnchanged}, keepMs: keepMs}, nil
}

// retentionAfter returns the default retention that holds after a replacement. Either tenant's may destroy records that
// the operator wants to keep, so there is no default.
func retentionAfter(req *vipkvpb.ReplaceTenantRequest, old, by *internalpb.TenantRecord) (keepMs int64, err error) {
	switch req.Retention {
	case vipkvpb.ReplaceRetention_REPLACE_RETENTION_CURRENT:
		return old.KeepMs, nil
	case vipkvpb.ReplaceRetention_REPLACE_RETENTION_OTHER:
		return by.KeepMs, nil
	case vipkvpb.ReplaceRetention_REPLACE_RETENTION_UNSPECIFIED:
		if old.KeepMs == by.KeepMs {
			return by.KeepMs, nil
		}
		return 0, status.Errorf(codes.FailedPrecondition, "tenant %q keeps records %s, and %q %s; say which retention holds, "+
			"with --retention current or --retention other", old.Name, RetentionText(old.KeepMs), by.Name, RetentionText(by.KeepMs))
	}
	return 0, rpcerr.Invalid("retention", "is not a known value")
}

// Swap passes all that belongs to a customer from one tenant to another, and the reverse, in one commit (see
// fieldOwners). The old tenant must be suspended, and the history of the other begins at now. Unless SuspendForSwap has
// made that suspension, the successor is suspended too. Repeating a Swap changes nothing.
//
// wasActive says that the caller found the old tenant active. It counts only while no record can say who suspended it.
func (r *Registry) Swap(
	ctx context.Context, req *vipkvpb.ReplaceTenantRequest, now proto.Timestamp, wasActive bool,
) (p *Replacement, err error) {
	err = retryChange(func() (err error) {
		if p, err = r.CheckReplacement(ctx, req); err != nil || p.Done {
			return err
		}
		if p.Old.Phase != suspended {
			return status.Errorf(codes.FailedPrecondition, "tenant %q was resumed meanwhile, and is not replaced", req.Name)
		}
		phase := suspended
		if p.Old.SuspendedForSwap || wasActive && !r.cfg.ClusterVersion.Open(version.Lifecycle) {
			phase = active
		}
		r.succeed(p.Old, p.By, now, phase, p.keepMs)
		s := &swap{kv: r.cfg.KV, conditions: p.unchanged, writes: map[string]Mutation{}}
		if err := errors.Join(s.give(ctx, p.Old, p.By), s.give(ctx, p.By, p.Old)); err != nil {
			return err
		}
		mutations, err := r.fenceMutations(ctx, p.By)
		if err != nil {
			return err
		}
		for _, key := range slices.Sorted(maps.Keys(s.writes)) {
			mutations = append(mutations, s.writes[key])
		}
		return r.cfg.KV.Commit(ctx, s.conditions, mutations)
	})
	if err != nil {
		return nil, fmt.Errorf("replace tenant %s: %w", req.Name, err)
	}
	return p, nil
}

// swap collects the commit of a Swap.
type swap struct {
	kv         SystemKV
	conditions []Condition
	writes     map[string]Mutation // by key
}

func (s *swap) put(key string, record pb.Message) (err error) {
	s.writes[key], err = putRecord(key, record)
	return err
}

// give moves all access from one tenant to another, and writes the record and the name of the receiver.
func (s *swap) give(ctx context.Context, from, to *internalpb.TenantRecord) error {
	source, target := proto.TenantID(from.Id), proto.TenantID(to.Id)
	credential := func(id string, _ *Item) error {
		record := new(internalpb.ApiKeyRecord)
		version, err := getRecord(ctx, s.kv, apiKeyRecordKey(id), record)
		if err != nil || version == 0 { // after a revocation, the condition on the list's entry fails
			return err
		}
		record.Tenant = to.Id
		return s.put(apiKeyRecordKey(id), record)
	}
	tokenKey := func(id string, entry *Item) error {
		record := new(internalpb.TokenKeyRecord)
		if err := unmarshal(*entry, record); err != nil {
			return err
		}
		record.Tenant = to.Id
		err := s.put(tokenKeyRecordKey(id), record)
		entry.Value = s.writes[tokenKeyRecordKey(id)].Value
		return err
	}
	return errors.Join(
		s.put(idKey(target), to), s.put(nameKey(to.Name), &internalpb.TenantRecord{Id: to.Id, Name: to.Name}),
		s.moveList(ctx, credentialPrefixOf(source), credentialPrefixOf(target), credential),
		s.moveList(ctx, tokenKeyListPrefixOf(source), tokenKeyListPrefixOf(target), tokenKey),
		s.moveList(ctx, rolePrefixOf(source), rolePrefixOf(target), func(string, *Item) error { return nil }))
}

// moveList moves the records with one prefix under another. It first passes each to adjust, with the rest of its key.
func (s *swap) moveList(ctx context.Context, from, to string, adjust func(id string, entry *Item) error) error {
	items, err := s.kv.Scan(ctx, from)
	if err != nil {
		return err
	}
	for _, item := range items {
		id := item.Key[len(from):]
		if err := adjust(id, &item); err != nil {
			return err
		}
		s.conditions = append(s.conditions, Condition{item.Key, item.Version})
		if _, taken := s.writes[item.Key]; !taken { // both tenants may have a role of one name
			s.writes[item.Key] = Mutation{Key: item.Key, Delete: true}
		}
		s.writes[to+id] = Mutation{Key: to + id, Value: item.Value}
	}
	return nil
}

// SuspendForSwap suspends the tenant that a request replaces, and stores its fence. Unlike Suspend, it cannot hit the
// successor if another attempt of the request has swapped the names meanwhile.
func (r *Registry) SuspendForSwap(ctx context.Context, req *vipkvpb.ReplaceTenantRequest) error {
	return retryChange(func() error {
		p, err := r.CheckReplacement(ctx, req)
		if err != nil || p.Done {
			return err
		}
		own := p.Old.SuspendedForSwap || p.Old.Phase == active && r.cfg.ClusterVersion.Open(version.Lifecycle)
		return r.commitPhase(ctx, p.Old, p.unchanged[0], phaseChange{to: suspended, forSwap: own})
	})
}
