package tenant

import (
	"context"
	"errors"
	"fmt"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	pb "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

const originBytesMax = 4 << 10

func errRestoring(name string) error {
	return status.Errorf(codes.FailedPrecondition, "tenant %q is not completely restored; "+
		"run the same restore again to finish it, or delete the tenant", name)
}

// BeginRestore makes a tenant in the phase restoring, without a credential. If the name belongs to a tenant with the
// same origin, BeginRestore returns that tenant. Errors: *version.ClosedError, and those of Create.
func (r *Registry) BeginRestore(ctx context.Context, req *vipkvpb.BeginRestoreRequest) (*internalpb.TenantRecord, error) {
	if req.Origin.GetKind() == "" || pb.Size(req.Origin) > originBytesMax {
		return nil, rpcerr.Invalid("origin", fmt.Sprintf("needs a kind, and may have %d bytes", originBytesMax))
	}
	if err := r.cfg.ClusterVersion.Require(version.Restores, "loading data into a new tenant"); err != nil {
		return nil, err
	}
	eras := Eras(req.Eras)
	if err := eras.validate(); err != nil {
		return nil, err
	} else if !r.cfg.ClusterVersion.Open(version.Branches) {
		eras = nil
	}
	record, _, err := r.create(ctx, req.Name, req.KeyService, req.Origin, eras)
	if _, taken := errors.AsType[*AlreadyExistsError](err); !taken {
		return record, err
	}
	record, getErr := r.Get(ctx, req.Name)
	switch {
	case getErr != nil:
		return nil, getErr
	case record.Phase == deleting:
		return nil, &DeletingError{Name: req.Name}
	case pb.Equal(record.Origin, req.Origin):
		return record, nil
	case record.Phase == restoring:
		return nil, status.Errorf(codes.AlreadyExists, "tenant %q is being filled from another source or moment "+
			"(%s of %q at %d); finish that, delete the tenant, or choose another name",
			req.Name, record.Origin.GetKind(), record.Origin.GetTenant(), record.Origin.GetAt())
	}
	return nil, err
}

// CheckRestoring returns nil if rows may be loaded into the tenant.
func (r *Registry) CheckRestoring(ctx context.Context, id proto.TenantID) error {
	record, err := r.ByID(ctx, id)
	if err != nil || record.Phase == restoring {
		return err
	}
	return status.Errorf(codes.FailedPrecondition, "tenant %q is %s; rows can be loaded only while a tenant is restoring",
		record.Name, proto.Word(record.Phase))
}

// FinishRestore makes a restoring tenant active. Its history begins at now, which must be a timestamp from after the
// last load. For a tenant whose restore has ended, FinishRestore changes nothing.
//
// access is that of the tenant's customer in another cluster, or nil. It may have credentials that were revoked since, so
// the tenant is then suspended as by Hold.
func (r *Registry) FinishRestore(
	ctx context.Context, name string, id proto.TenantID, now proto.Timestamp, access *internalpb.Access,
) (record *internalpb.TenantRecord, err error) {
	err = retryChange(func() (err error) {
		var unchanged Condition
		if record, unchanged, err = r.forChange(ctx, name); err != nil {
			return err
		}
		if proto.TenantID(record.Id) != id {
			return &NotFoundError{What: fmt.Sprintf("tenant %q with the id %d", name, id)}
		}
		if record.Phase != restoring {
			return nil
		}
		if err := deleteLoadMarks(ctx, r.cfg.KV, id); err != nil { // first, because nobody repeats the call for an active tenant
			return err
		}
		record.Phase, record.HistoryFrom = active, uint64(now)
		if len(record.Eras) > 0 || r.cfg.ClusterVersion.Open(version.Branches) { // before a replacement moves HistoryFrom
			record.Eras = ErasOf(record)
		}
		var also []Mutation
		if access != nil {
			r.branchAsSuccessor(record)
			if also, err = r.keepAccess(ctx, record, access, unchanged); err != nil {
				return err
			}
		}
		m, err := putRecord(unchanged.Key, record)
		if err != nil {
			return err
		}
		return r.cfg.KV.Commit(ctx, []Condition{unchanged}, append(also, m))
	})
	return record, err
}

// keepAccess gives a restoring tenant its credentials, and suspends it in record. It returns the writes that must be
// committed with the record. Until then, the phase refuses the credentials.
func (r *Registry) keepAccess(ctx context.Context, record *internalpb.TenantRecord, a *internalpb.Access, unchanged Condition) ([]Mutation, error) {
	if err := r.cfg.ClusterVersion.Require(version.Succession, "a restore with credentials"); err != nil {
		return nil, err
	}
	if a.Name != record.Name {
		return nil, rpcerr.Invalid("access", "belongs to a tenant with another name")
	}
	if err := r.setAccess(ctx, proto.TenantID(record.Id), a, unchanged); err != nil {
		return nil, err
	}
	if record.Phase, record.Customer = suspended, a.Customer; a.Suspended {
		return r.fenceMutations(ctx, record)
	}
	return []Mutation{{Key: heldKey(proto.TenantID(record.Id)), Value: []byte(record.Name)}}, nil
}

// NextID returns the id of the next new tenant.
func (r *Registry) NextID(ctx context.Context) (uint64, error) {
	alloc := &internalpb.AllocatorRecord{Next: 1}
	_, err := getRecord(ctx, r.cfg.KV, allocKey, alloc)
	return alloc.Next, err
}

// SkipIDs makes new tenants get ids from next on, or higher ones. Restored customers keep the ids under which another
// cluster has billed them, so no new customer may get one of these.
func (r *Registry) SkipIDs(ctx context.Context, next uint64) error {
	return retryChange(func() error {
		alloc := &internalpb.AllocatorRecord{Next: 1}
		stored, err := getRecord(ctx, r.cfg.KV, allocKey, alloc)
		if err != nil || alloc.Next >= next {
			return err
		}
		m, err := putRecord(allocKey, &internalpb.AllocatorRecord{Next: min(next, uint64(keys.InternalTenant))})
		if err != nil {
			return err
		}
		return r.cfg.KV.Commit(ctx, []Condition{{allocKey, stored}}, []Mutation{m})
	})
}
