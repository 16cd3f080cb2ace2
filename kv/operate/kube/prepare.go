package kube

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"

	"github.com/vipkv/vipkv/encryption"
)

// Keyfile describes the Secret with the keyfile.
type Keyfile struct {
	Secret string
	// Create is true if Prepare makes the Secret for a new cluster, and false if the user provides it.
	Create bool
}

// Prepare returns when the release can be installed, or changed to the wanted size and rolled. It fails with ErrRefused
// or ErrTimeout. After a timeout, the decommissions that it has begun continue.
func (r *Release) Prepare(ctx context.Context, keyfile Keyfile, wanted Size) error {
	return r.repeat(ctx, func() error {
		claims, err := r.claims(ctx, wanted)
		if err != nil {
			return err
		}
		if err := r.ensureSecrets(ctx, keyfile, claims); err != nil {
			return err
		}
		pods, err := r.list(ctx, "pods")
		if err != nil {
			return err
		}
		current, err := r.size(ctx)
		if err != nil {
			return err
		}
		if err := checkRollout(pods, current, wanted); err != nil {
			return err
		}
		return r.vacate(ctx, wanted, pods, claims)
	})
}

// ensureSecrets creates the Secrets of a new cluster, and checks that an existing cluster has them (I2).
func (r *Release) ensureSecrets(ctx context.Context, keyfile Keyfile, claims []object) error {
	admin, err := r.API.secret(ctx, r.AdminSecret)
	if err != nil {
		return err
	}
	keys, err := r.API.secret(ctx, keyfile.Secret)
	if err != nil {
		return err
	}
	undecided := !admin.hasKey(credentialKey) && !admin.hasKey(newClusterKey)
	switch {
	case undecided && len(claims) > 0:
		missing := r.credentialMissing()
		if admin == nil {
			missing = r.adminSecretMissing()
		}
		return fmt.Errorf("%w: the volume claim %s exists, but %s. Only if all volumes are empty, give the Secret %s=yes instead",
			ErrRefused, claims[0].Metadata.Name, missing, newClusterKey)
	case admin.hasKey(credentialKey) && len(claims) == 0:
		return fmt.Errorf("%w: the Secret %s has the credential of a cluster, but the release has no volume claims: "+
			"bring them back, or for a new cluster, delete that Secret or name another", ErrRefused, r.AdminSecret)
	case keys != nil && !keys.hasKey(keyfileKey):
		return fmt.Errorf("%w: the Secret %s has no key %q", ErrRefused, keyfile.Secret, keyfileKey)
	case keys == nil && len(claims) > 0:
		return fmt.Errorf("%w: the release has had a cluster, but the Secret %s is missing: create it from your copy of "+
			"the keyfile, under the key %q", ErrRefused, keyfile.Secret, keyfileKey)
	case keys == nil && !keyfile.Create:
		return fmt.Errorf("%w: the Secret %s is missing: create it with the keyfile under the key %q",
			ErrRefused, keyfile.Secret, keyfileKey)
	case keys == nil:
		content, err := encryption.NewKeyfileContent()
		if err != nil {
			return err
		}
		if err := r.createSecret(ctx, keyfile.Secret, map[string][]byte{keyfileKey: content}); err != nil {
			return err
		}
	}
	if !undecided {
		return nil
	}
	data := map[string][]byte{newClusterKey: []byte("yes")}
	if admin == nil {
		return r.createSecret(ctx, r.AdminSecret, data)
	}
	data[backupCredentialKey] = nil // it would be that of an earlier cluster
	return r.API.setKeys(ctx, admin, data)
}

// createSecret creates a Secret that Helm does not know, so that no uninstall or rollback deletes it. It lacks
// instanceLabel, by which Argo CD would take it for a leftover of the application, and prune it.
func (r *Release) createSecret(ctx context.Context, name string, data map[string][]byte) error {
	labels := map[string]string{nameLabel: "vipkv"}
	if err := r.API.call(ctx, http.MethodPost, "secrets", object{Metadata: metadata{Name: name, Labels: labels}, Data: data}, nil); err != nil {
		return err
	}
	r.Logger.Info("created a Secret", "name", name)
	return nil
}

// checkRollout fails if a rollout would stop a ready pod while another is not ready. A StatefulSet replaces its pods from
// the highest ordinal down, and waits only for those that it has replaced. So an unready pod is harmless if no ready one
// is above it. That lets an upgrade repair the pod that the previous one has broken.
func checkRollout(pods []object, current, wanted Size) error {
	ready := map[string]bool{}
	for _, pod := range pods {
		ready[pod.Metadata.Name] = pod.ready() && !pod.deleting()
	}
	for _, set := range slices.Sorted(maps.Keys(current)) {
		above := ""
		for ordinal := min(current[set], wanted[set]) - 1; ordinal >= 0; ordinal-- {
			if pod := fmt.Sprintf("%s-%d", set, ordinal); ready[pod] {
				above = pod
			} else if above != "" {
				return fmt.Errorf("pod %s is not ready, and a rollout would stop pod %s first", pod, above)
			}
		}
	}
	return nil
}
