package importer

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/kv/backup/restore/load"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/credential"
	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// EnsureTenant returns a credential of a tenant, and creates the tenant if it does not exist. If the tenant exists and
// saved is not empty, EnsureTenant returns saved. Otherwise it creates a new credential. created is true if the tenant
// did not exist at first.
func EnsureTenant(ctx context.Context, admin *client.Admin, name, saved string) (credential string, created bool, err error) {
	for range attemptsMax {
		switch _, err = admin.GetTenant(ctx, name); {
		case status.Code(err) == codes.NotFound:
			created = true
			_, credential, err = admin.CreateTenant(ctx, name)
		case err == nil && saved != "" && !created:
			credential = saved
		case err == nil:
			reply, e := admin.CreateCredential(ctx, client.Owner{Tenant: name}, "")
			credential, err = reply.GetCredential(), e
		}
		// If the outcome is unknown, or another client has created the tenant meanwhile, look again.
		if _, unknown := errors.AsType[*rpcerr.AmbiguousError](err); ctx.Err() != nil ||
			!unknown && status.Code(err) != codes.AlreadyExists {
			break
		}
	}
	if err != nil {
		return "", false, fmt.Errorf("tenant %q: %w", name, err)
	}
	return credential, created, nil
}

// tenantState is what the importer knows of a tenant of the file.
type tenantState struct {
	cl    *client.Client // nil in a dry run that cannot read the tenant's streams
	isNew bool           // the tenant did not exist before
	// keep is its default retention, which is read only if the messages have original times. A stream may have its own.
	keep time.Duration
	// stateDenied is set once the credential could not read a state, because each refusal enters the audit log.
	stateDenied *atomic.Bool
	room        *load.AppendRoom // that of the importer
}

// tenant returns the state of a tenant. Unless this is a dry run, it creates a tenant that does not exist.
func (im *importer) tenant(ctx context.Context, name string, withRetention bool) (t tenantState, err error) {
	if t, ok := im.tenants[name]; ok {
		return t, nil
	}
	saved := im.Credentials[name]
	credential := saved
	switch {
	case im.Admin == nil:
		credential = ""
	case im.DryRun:
		var found *vipkvpb.Tenant
		found, err = im.Admin.Admin().GetTenant(ctx, name)
		if t.isNew = status.Code(err) == codes.NotFound || isBeingLoaded(found); t.isNew {
			credential, err = "", nil
		}
	default:
		if credential, t.isNew, err = EnsureTenant(ctx, im.Admin.Admin(), name, credential); err == nil {
			err = im.SaveCredential(name, credential)
		}
	}
	if t.isNew {
		im.created = append(im.created, name)
	}
	if err == nil && credential != "" && credential == saved {
		err = im.checkOwner(ctx, name, saved)
	}
	if err == nil && withRetention && im.Admin != nil && !t.isNew {
		var found *vipkvpb.Tenant
		found, err = im.Admin.Admin().GetTenant(ctx, name)
		t.keep = time.Duration(found.GetKeepMs()) * time.Millisecond
	}
	if err != nil {
		return t, err
	}
	if credential != "" {
		t.cl = im.Admin.WithCredential(credential)
	}
	t.stateDenied, t.room = new(atomic.Bool), im.room
	im.tenants[name] = t
	return t, nil
}

// checkOwner fails if a saved credential is not one of the tenant's. The credential alone decides where an append goes,
// so that of another tenant would store the messages there.
func (im *importer) checkOwner(ctx context.Context, name, saved string) error {
	parts, err := credential.Parse(saved)
	if err != nil {
		return &Error{Denied, fmt.Sprintf("the saved credential of tenant %q: %v", name, err), removeSaved}
	}
	owned, err := im.Admin.Admin().ListCredentials(ctx, client.Owner{Tenant: name})
	if err != nil {
		return fmt.Errorf("tenant %q: %w", name, err)
	}
	if !slices.ContainsFunc(owned, func(c *vipkvpb.Credential) bool { return c.Id == parts.KeyID }) {
		return &Error{Denied, fmt.Sprintf("the saved credential of tenant %q was revoked, or belongs to another tenant "+
			"or cluster", name), removeSaved}
	}
	return nil
}

// isDenied reports whether the role of a saved credential forbids a call.
func isDenied(err error) bool { return status.Code(err) == codes.PermissionDenied }

const removeSaved = "remove the tenant from the file of --credentials; the import then makes a new credential"
