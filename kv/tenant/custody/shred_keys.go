package custody

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/vipkv/vipkv/encryption"
	"github.com/vipkv/vipkv/kv/tenant"
	"github.com/vipkv/vipkv/kv/tenant/custody/shredreport"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// errUnproven means that a service lacks a key, and nothing says whether it has ever had it. Repeating does not help.
var errUnproven = errors.New("the service has no such key, but the cluster has no record that this is the service that had it")

// destroy destroys a holder's key. The root keys of the keyfile serve other tenants too, and stay. So does a key that
// another cluster has made, unless the request names that cluster.
func (s *shred) destroy(ctx context.Context, h *internalpb.FormerHolder) {
	entry := shredreport.Holder{Service: h.Service, Key: h.KeyName}
	defer func() { s.report.Holders = append(s.report.Holders, entry) }()
	values := "Its values"
	if h.UntilMs != 0 {
		values += " from before " + timeOf(h.UntilMs).Format(time.RFC3339)
	}
	if h.Service == encryption.KeyfileService {
		s.remains("%s, in backups, copies of the disks, and files that the nodes have not yet "+
			"compacted, by whoever has a root key that was active while it used the keyfile. To end that, replace the root key, "+
			"and destroy every keyfile that has an older one.", values)
		return
	}
	service, err := encryption.ExternalNamed(s.cfg.Services, h.Service)
	if err == nil {
		entry.Address = service.Address()
		entry.InheritedFrom, err = s.cfg.Registry.InheritedFrom(ctx, h.MadeBy)
	}
	if err == nil && entry.InheritedFrom != "" && !slices.Contains(s.destroyKeysOf, entry.InheritedFrom) &&
		!isDestroyed(ctx, service, s.deleted, h) {
		s.spare(values, entry)
		return
	}
	if err == nil {
		err = s.destroyExternal(ctx, service, h)
	}
	if entry.Destroyed = err == nil; entry.Destroyed {
		uncovered := fmt.Sprintf("Snapshots and replicas of the key service %s that still have the key %s.", h.Service, h.KeyName)
		if h.Address != "" && h.Address != entry.Address {
			uncovered += fmt.Sprintf(" The service was at %s when the key was last used to wrap.", h.Address)
		}
		s.report.NotCovered = append(s.report.NotCovered, uncovered)
	} else {
		s.report.Complete = s.report.Complete && errors.Is(err, errUnproven)
		s.remains("%s, in backups and copies of the disks, by whoever may use the key %s of the "+
			"key service %s. It was not destroyed: %v", values, h.KeyName, h.Service, err)
	}
	if slices.Contains(s.deleted.ExportableIn, h.Service) {
		s.remains("%s, in backups and copies of the disks, by whoever has exported the key %s: "+
			"the key service %s allowed that.", values, h.KeyName, h.Service)
	}
}

// spare reports an inherited key that is left alone.
func (s *shred) spare(values string, h shredreport.Holder) {
	maker := "The cluster " + h.InheritedFrom + " made it, and may still need it"
	if h.InheritedFrom == tenant.UnknownMaker {
		maker = "It has no record of its maker, and this cluster may be a copy of one that still needs it"
	}
	s.remains("%s, in backups and copies of the disks, by whoever may use the shared key %s of the key service %s. %s. "+
		"To destroy it for both clusters and all their backups, repeat the shred with --id %d --destroy-keys-of %s.",
		values, h.Key, h.Service, maker, s.deleted.Tenant, h.InheritedFrom)
}

// destroyExternal returns nil if the service that had a key no longer has it. Every service that never had the key also
// says that it is missing, so what was seen is stored before the key is destroyed.
func (s *shred) destroyExternal(ctx context.Context, service encryption.External, h *internalpb.FormerHolder) error {
	exportable, err := service.Exportable(ctx, h.KeyName)
	if err != nil {
		return err
	}
	switch state, _, err := service.Status(ctx, h.KeyName); {
	case err != nil:
		return err
	case state == encryption.KeyOK:
		if err := s.cfg.Registry.NoteSeen(ctx, s.deleted, service, h.KeyName, exportable); err != nil {
			return err
		}
	case state != encryption.KeyMissing:
		return encryption.ErrDenied
	case !hadKey(service, s.deleted, h) && h.Address == "":
		return errUnproven
	case !hadKey(service, s.deleted, h):
		return fmt.Errorf("%s has no such key, but the key was at %s; let the service's name lead there", service.Address(), h.Address)
	}
	return service.DestroyKey(ctx, h.KeyName)
}

// hadKey reports whether a key of a deleted tenant is known to have been at the present address of its service.
func hadKey(service encryption.External, t *internalpb.DeletedKeysRecord, h *internalpb.FormerHolder) bool {
	return h.Address == service.Address() || slices.ContainsFunc(t.Seen, func(seen *internalpb.FormerHolder) bool {
		return seen.Service == h.Service && seen.KeyName == h.KeyName && seen.Address == service.Address()
	})
}

// isDestroyed reports whether a service has had a key of a deleted tenant, and no longer has it.
func isDestroyed(ctx context.Context, service encryption.External, t *internalpb.DeletedKeysRecord, h *internalpb.FormerHolder) bool {
	state, _, err := service.Status(ctx, h.KeyName)
	return err == nil && state == encryption.KeyMissing && hadKey(service, t, h)
}

// isShredded reports whether external services held all keys of a deleted tenant, and no longer have them.
func (s *shred) isShredded(ctx context.Context, t *internalpb.DeletedKeysRecord) bool {
	for _, h := range tenant.Holders(t.Keys) {
		if service, err := encryption.ExternalNamed(s.cfg.Services, h.Service); err != nil || !isDestroyed(ctx, service, t, h) {
			return false
		}
	}
	return len(t.ExportableIn) == 0
}
