package admin

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/encryption"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// rootKeysOf lists the root keys in the keyfiles of all nodes, the oldest first, each with the nodes that lack it.
func rootKeysOf(view *internalpb.ClusterViewResponse) (out []*vipkvpb.RootKeyInfo) {
	for _, s := range view.Stores {
		for _, k := range s.Node.GetRootKeys() {
			known := func(o *vipkvpb.RootKeyInfo) bool { return o.Fingerprint == k.Fingerprint }
			if !slices.ContainsFunc(out, known) {
				out = append(out, &vipkvpb.RootKeyInfo{Id: k.Id, Fingerprint: k.Fingerprint})
			}
		}
	}
	for _, info := range out {
		for _, s := range view.Stores {
			if !slices.ContainsFunc(s.Node.GetRootKeys(), func(k *internalpb.RootKey) bool {
				return k.Fingerprint == info.Fingerprint
			}) {
				info.MissingOn = append(info.MissingOn, s.Node.GetNodeId())
			}
		}
	}
	// Shorter ids sort first, so that the numbers in ids compare numerically.
	slices.SortFunc(out, func(a, b *vipkvpb.RootKeyInfo) int {
		return cmp.Or(cmp.Compare(len(a.Id), len(b.Id)), cmp.Compare(a.Id, b.Id),
			cmp.Compare(a.Fingerprint, b.Fingerprint))
	})
	return out
}

// ListRootKeys implements vipkvpb.AdminServer.
func (a *Admin) ListRootKeys(
	ctx context.Context, _ *vipkvpb.ListRootKeysRequest,
) (*vipkvpb.ListRootKeysResponse, error) {
	record, err := a.Registry.RootKey(ctx)
	if err != nil {
		return nil, err
	}
	view, err := a.Cluster.View(ctx)
	if err != nil {
		return nil, fmt.Errorf("list root keys: %w", err)
	}
	keys := rootKeysOf(view)
	for _, k := range keys {
		switch {
		case k.Fingerprint == record.Fingerprint:
			k.State = vipkvpb.RootKeyState_ROOT_KEY_STATE_ACTIVE
		case record.Done: // the change to the active key is complete
			k.State = vipkvpb.RootKeyState_ROOT_KEY_STATE_UNUSED
		default:
			k.State = vipkvpb.RootKeyState_ROOT_KEY_STATE_NEEDED
		}
	}
	if a.Pairs != nil {
		err = a.Pairs.MarkNeededRootKeys(ctx, keys)
	}
	if err == nil && a.JobsNeedingOldRootKey != nil {
		err = a.markNeededByBackups(ctx, keys)
	}
	return &vipkvpb.ListRootKeysResponse{Keys: keys}, err
}

// markNeededByBackups marks all keys but the active one as needed while a job's newest backup may need one of them.
func (a *Admin) markNeededByBackups(ctx context.Context, keys []*vipkvpb.RootKeyInfo) error {
	jobs, err := a.JobsNeedingOldRootKey(ctx)
	for _, k := range keys {
		if len(jobs) > 0 && k.State != vipkvpb.RootKeyState_ROOT_KEY_STATE_ACTIVE {
			k.State, k.NeededByBackups = vipkvpb.RootKeyState_ROOT_KEY_STATE_NEEDED, jobs
		}
	}
	return err
}

// ActivateRootKey implements vipkvpb.AdminServer.
func (a *Admin) ActivateRootKey(
	ctx context.Context, req *vipkvpb.ActivateRootKeyRequest,
) (*vipkvpb.ActivateRootKeyResponse, error) {
	view, err := a.Cluster.View(ctx)
	if err != nil {
		return nil, fmt.Errorf("activate a root key: %w", err)
	}
	key, err := commonRootKey(rootKeysOf(view), req.Id)
	if err == nil && a.Pairs != nil {
		err = a.Pairs.CheckRootKey(ctx, key.ID, key.Fingerprint)
	}
	if err != nil {
		return nil, err
	}
	if err := a.Registry.ActivateRootKey(ctx, key); err != nil {
		return nil, err
	}
	return &vipkvpb.ActivateRootKeyResponse{}, nil
}

// commonRootKey returns the root key with the given id. It fails unless every node has the same key under that id,
// because a node without the active key could not read new data.
func commonRootKey(keys []*vipkvpb.RootKeyInfo, id string) (encryption.RootKey, error) {
	refuse := func(format string, args ...any) (encryption.RootKey, error) {
		return encryption.RootKey{}, status.Errorf(codes.FailedPrecondition, format, args...)
	}
	keys = slices.DeleteFunc(keys, func(k *vipkvpb.RootKeyInfo) bool { return k.Id != id })
	switch {
	case len(keys) == 0:
		return refuse("no node has a root key %s in its keyfile: add one with vipkv keyfile add, "+
			"copy the file to all nodes, and restart them one after the other", id)
	case len(keys) > 1:
		return refuse("the nodes have different root keys with the id %s: copy one of the "+
			"keyfiles to all nodes, and restart them one after the other", id)
	case len(keys[0].MissingOn) > 0:
		return refuse("the nodes %v lack the root key %s: copy the keyfile there, and restart "+
			"them one after the other; if a node is gone for good, run vipkv node remove",
			keys[0].MissingOn, id)
	}
	return encryption.RootKey{ID: keys[0].Id, Fingerprint: keys[0].Fingerprint}, nil
}
