package tenant

import (
	"context"
	"errors"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/encryption"
	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// KeyServiceError means that new keys could not be made in a key service, or that a node cannot unwrap them. Nothing
// was stored.
type KeyServiceError struct{ Err error }

func (e *KeyServiceError) Error() string { return e.Err.Error() }

func (e *KeyServiceError) Unwrap() error { return e.Err }

// GRPCStatus returns the status with which a server answers.
func (e *KeyServiceError) GRPCStatus() *status.Status {
	return status.New(codes.FailedPrecondition, e.Error())
}

// externalKeys makes the keys of a new tenant in an external key service. It returns nil for the keyfile, which may also
// be named by "". Errors: *KeyServiceError, *version.ClosedError.
func (r *Registry) externalKeys(ctx context.Context, name string) (*internalpb.TenantKeys, error) {
	if name == "" || name == encryption.KeyfileService {
		return nil, nil
	}
	if err := r.cfg.ClusterVersion.Require(version.Custody, "an external key service"); err != nil {
		return nil, err
	}
	service, err := encryption.ExternalNamed(r.cfg.Service, name)
	if err != nil {
		return nil, &KeyServiceError{err}
	}
	wrapped, err := encryption.NewExternalKeys(ctx, service, r.cfg.Now())
	if err != nil {
		return nil, &KeyServiceError{err}
	}
	r.noteMaker(wrapped, r.cfg.Cluster)
	if r.cfg.TryKeys != nil {
		if err := r.cfg.TryKeys(ctx, wrapped); err != nil {
			return nil, &KeyServiceError{errors.Join(err, service.DestroyKey(ctx, wrapped.Keks[0].KeyName))}
		}
	}
	return wrapped, nil
}
