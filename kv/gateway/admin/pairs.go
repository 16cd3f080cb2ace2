package admin

import (
	"context"

	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// Pairs lets a paired cluster take part in an operator's actions. Without a peer, its methods do nothing. Package
// kv/standby/pair implements it.
type Pairs interface {
	// Health returns the pair's part of the cluster's status.
	Health(ctx context.Context) (*vipkvpb.StandbySummary, []*vipkvpb.Problem)
	// Resume lets a primary serve that waits for the peer.
	Resume(ctx context.Context, t *internalpb.TenantRecord) error
	// Require passes the labels of a primary's new policy to its standby, and fails if the peer cannot meet them.
	Require(ctx context.Context, t *internalpb.TenantRecord, labels map[string]string) error
	// CheckRootKey fails unless all nodes of the peer have a root key.
	CheckRootKey(ctx context.Context, id, fingerprint string) error
	// MarkNeededRootKeys changes the state of the unused keys that the peer may need, because both have one keyfile.
	MarkNeededRootKeys(ctx context.Context, keys []*vipkvpb.RootKeyInfo) error
	// CheckUpgrade fails unless the peer's binaries know a cluster version; 0 stands for the newest one here.
	CheckUpgrade(ctx context.Context, to uint32) error
	// ReplaceAuthority calls replace if the peer is ready for a new authority, and then passes that on.
	ReplaceAuthority(ctx context.Context, replace func(context.Context) (*vipkvpb.Authority, error)) (*vipkvpb.Authority, error)
}
