package custody

import (
	"context"
	"fmt"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/encryption"
	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

const (
	// askTimeout bounds the wait for one node.
	askTimeout = 5 * time.Second
	// asksMax bounds the nodes that are asked at a time.
	asksMax = 256
)

// answer is the outcome of a call to a node.
type answer struct {
	node uint64
	live bool // the placement driver hears from it
	err  error
}

// askAll sends a request to every member: by local to this node, and by remote to the others.
func askAll[R any](
	ctx context.Context, k *Keeper, req R, local func(context.Context, R) (*internalpb.Empty, error),
	remote func(internalpb.KeyholderClient, context.Context, R, ...grpc.CallOption) (*internalpb.Empty, error),
) ([]answer, error) {
	view, err := k.cfg.View(ctx)
	if err != nil {
		return nil, fmt.Errorf("list the nodes: %w", err)
	}
	answers := make([]answer, len(view.Stores))
	var g errgroup.Group
	g.SetLimit(asksMax)
	for i, s := range view.Stores {
		g.Go(func() error {
			ctx, cancel := context.WithTimeout(ctx, askTimeout)
			defer cancel()
			a := &answers[i]
			a.live = s.State == vipkvpb.NodeState_NODE_STATE_LIVE
			if a.node = s.Store.GetNodeId(); a.node == uint64(k.cfg.Self) {
				_, a.err = local(ctx, req)
			} else if conn, err := k.cfg.Dial(proto.StoreID(s.Store.GetStoreId())); err != nil {
				a.err = err
			} else {
				_, a.err = remote(internalpb.NewKeyholderClient(conn), ctx, req)
			}
			return nil
		})
	}
	return answers, g.Wait()
}

// TryEverywhere fails if a node says that it cannot unwrap keys. A silent node may lack a key service, and would then
// refuse the tenant. So a move needs the answers of all nodes, and other external keys those of the live ones.
func (k *Keeper) TryEverywhere(ctx context.Context, keys *internalpb.TenantKeys) error {
	answers, err := askAll(ctx, k, keys, k.Try, internalpb.KeyholderClient.Try)
	service := encryption.ServiceOf(keys)
	moves := keys.Keks[0].Service != service
	for _, a := range answers {
		if s := status.Convert(a.err); s.Code() == codes.FailedPrecondition {
			return fmt.Errorf("node %d cannot use the key: %s", a.node, s.Message())
		}
		if a.err != nil && (moves || a.live && service != encryption.KeyfileService) {
			return fmt.Errorf("node %d does not answer, and may lack the key service: try again when it runs", a.node)
		}
	}
	return err
}

// syncEverywhere returns nil if no node uses keys of the tenant that are older than those in record.
func (k *Keeper) syncEverywhere(ctx context.Context, record *internalpb.TenantRecord) error {
	held := &internalpb.HeldKeys{Tenant: record.Id, Generation: record.Keys.Generation}
	answers, err := askAll(ctx, k, held, k.Sync, internalpb.KeyholderClient.Sync)
	for _, a := range answers {
		if s := status.Convert(a.err); s.Code() == codes.FailedPrecondition {
			return fmt.Errorf("node %d cannot load the keys: %s", a.node, s.Message())
		} else if a.err != nil {
			return fmt.Errorf("node %d does not answer: start it, or remove it from the cluster", a.node)
		}
	}
	return err
}

// Try implements internalpb.KeyholderServer.
func (k *Keeper) Try(ctx context.Context, keys *internalpb.TenantKeys) (*internalpb.Empty, error) {
	d, err := encryption.Unlock(ctx, k.cfg.Services, keys, encryption.Options{})
	if err != nil {
		return nil, status.Error(codes.FailedPrecondition, err.Error())
	}
	d.Close()
	return &internalpb.Empty{}, nil
}

// Sync implements internalpb.KeyholderServer.
func (k *Keeper) Sync(ctx context.Context, req *internalpb.HeldKeys) (*internalpb.Empty, error) {
	if err := k.cfg.Keyring.Sync(ctx, proto.TenantID(req.Tenant), req.Generation); err != nil {
		return nil, status.Error(codes.FailedPrecondition, err.Error())
	}
	return &internalpb.Empty{}, nil
}

// Drop implements internalpb.KeyholderServer.
func (k *Keeper) Drop(_ context.Context, req *internalpb.HeldKeys) (*internalpb.Empty, error) {
	k.cfg.Keyring.Forget(proto.TenantID(req.Tenant))
	return &internalpb.Empty{}, nil
}
