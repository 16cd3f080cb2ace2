package kube

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/vipkv/vipkv/encryption"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/node/identity"
	"github.com/vipkv/vipkv/kv/node/peering"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// tokenLifetime is the lifetime of a join token. A node that has not joined after half of it gets a new one.
const tokenLifetime = 10 * time.Minute

// Enrol makes the node of a pod a member of the release's cluster, through instructions in its identity directory. The
// node must run meanwhile. If the pod has lost an earlier volume, Enrol then removes the node of that volume.
//
// It waits for Kubernetes and for the cluster until ctx ends. A node that is a member serves without it.
func (r *Release) Enrol(ctx context.Context, pod string, dir identity.Dir) error {
	var backupCredential string // kept between attempts, since the Secret may refuse it for ever
	return r.repeat(ctx, func() error {
		member, err := dir.Member()
		if err != nil {
			return err
		}
		first := pod == r.Name+"-0"
		secret, cluster, err := r.connect(ctx)
		switch {
		case errors.Is(err, errNoCredential) && member != nil:
			return r.publish(ctx, secret, dir)
		case errors.Is(err, errNoCredential) && first:
			return r.found(ctx, secret, dir)
		case err != nil:
			return err
		case member == nil:
			return invite(ctx, cluster, dir)
		}
		if first && !secret.hasKey(backupCredentialKey) {
			err = r.publishBackupCredential(ctx, cluster, secret, &backupCredential)
		}
		return errors.Join(err, r.removePredecessors(ctx, cluster, pod, uint64(member.Member.Node)))
	})
}

// found tells the node to create a cluster (I1). Like publish and invite, it always returns a reason to go on waiting.
func (r *Release) found(ctx context.Context, secret *object, dir identity.Dir) error {
	pods, err := r.list(ctx, "pods")
	if err != nil {
		return err
	}
	if i := slices.IndexFunc(pods, object.ready); i >= 0 {
		return fmt.Errorf("pod %s belongs to a cluster, but %s", pods[i].Metadata.Name, r.credentialMissing())
	}
	if !secret.hasKey(newClusterKey) {
		return errors.New(r.credentialMissing())
	}
	pending, err := dir.Instruction()
	if err == nil && !pending.Init {
		err = dir.SetInstruction(identity.Instruction{Init: true})
	}
	if err != nil {
		return err
	}
	return errors.New("the node is founding the cluster")
}

// publish copies the admin credential that a founder has written into the Secret. The same write ends the permission
// to found a cluster (I1).
func (r *Release) publish(ctx context.Context, secret *object, dir identity.Dir) error {
	credential, err := encryption.ReadPrivate(dir.AdminCredentialPath())
	if errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("neither this node nor the Secret %s has an admin credential yet", r.AdminSecret)
	}
	if err == nil {
		err = r.API.setKeys(ctx, secret, map[string][]byte{credentialKey: bytes.TrimSpace(credential), newClusterKey: nil})
	}
	if err != nil {
		return fmt.Errorf("publish the admin credential: %w", err)
	}
	return fmt.Errorf("the admin credential is now in the Secret %s; the cluster is asked next", r.AdminSecret)
}

// publishBackupCredential puts *credential into the Secret. If that is empty, it creates one first.
func (r *Release) publishBackupCredential(ctx context.Context, cluster Cluster, secret *object, credential *string) error {
	if *credential == "" {
		created, err := cluster.CreateLimitedCredential(ctx, client.Owner{Admin: true}, "scheduled backups of "+r.Name,
			client.CredentialLimits{Role: "backup"})
		if err != nil {
			return fmt.Errorf("create a credential for backups: %w", err)
		}
		*credential = created.Credential
	}
	if err := r.API.setKeys(ctx, secret, map[string][]byte{backupCredentialKey: []byte(*credential)}); err != nil {
		return fmt.Errorf("publish a credential for backups: %w", err)
	}
	return nil
}

// invite tells the node to join, unless it is trying to with a token that is still fresh.
func invite(ctx context.Context, cluster Cluster, dir identity.Dir) error {
	pending, err := dir.Instruction()
	if err != nil {
		return err
	}
	if token, err := peering.ParseToken(pending.Token); err != nil || time.Until(token.Expires) < tokenLifetime/2 {
		created, err := cluster.CreateJoinToken(ctx, 0, tokenLifetime)
		if err != nil {
			return fmt.Errorf("get a join token: %w", err)
		}
		if err := dir.SetInstruction(identity.Instruction{Join: created.Join, Token: created.Token}); err != nil {
			return err
		}
	}
	return errors.New("the node is joining the cluster")
}

// removePredecessors removes the nodes that ran in the pod before self. The cluster refuses to remove a node until its
// replicas are replaced.
func (r *Release) removePredecessors(ctx context.Context, cluster Cluster, pod string, self uint64) error {
	nodes, err := cluster.ListNodes(ctx)
	if err != nil {
		return err
	}
	var errs []error
	for _, n := range nodes {
		if n.Id >= self || r.podOf(n) != pod {
			continue
		}
		var err error
		if n.State != vipkvpb.NodeState_NODE_STATE_LOST {
			err = cluster.MarkNodeDead(ctx, n.Id)
		}
		if err == nil {
			_, err = cluster.RemoveNode(ctx, n.Id)
		}
		if err != nil {
			errs = append(errs, fmt.Errorf("remove node %d, whose volume this pod has lost: %w", n.Id, err))
			continue
		}
		r.Logger.Info("removed the node of a lost volume", "node", n.Id)
	}
	return errors.Join(errs...)
}
