package pair

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/vipkv/vipkv/kv/tenant"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/backoff"
	"github.com/vipkv/vipkv/proto/rpcerr"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// This file has what every node does: it refuses the clients of tenants that the cluster must not serve.

const (
	// askTimeout bounds one call to a node of this cluster.
	askTimeout = 2 * time.Second
	// silenceMax is the time after which a node that is cut off from the system range accepts no credential, and has ended
	// its watches.
	silenceMax = tenant.DefaultGrace + 5*time.Second
)

// Admit returns a *rpcerr.NotPrimaryError unless the cluster serves the tenant's clients. It reads only before a refusal.
func (s *Service) Admit(ctx context.Context, t proto.TenantID) error {
	if s.serves(t) || s.cfg.Fences.Learn(ctx) == nil && s.serves(t) {
		return nil
	}
	return rpcerr.NotPrimary(s.cfg.Fences.Pair(t).GetGeneration())
}

func (s *Service) serves(t proto.TenantID) bool {
	unchecked := s.unchecked.Load() // first, because it falls after the roles were learned
	p := s.cfg.Fences.Pair(t)
	return p == nil || claims(p) && !isMoving(p) && !waits(p, unchecked)
}

// waits reports whether a primary may have been superseded while the cluster was down (I4).
func waits(p *record, unchecked uint64) bool { return p.Role == primary && p.Resumed < unchecked }

// OriginOf implements watch.Config.ClusterOf. A recovered cluster does not continue the tokens of its ancestor.
func (s *Service) OriginOf(t proto.TenantID) []byte {
	if p := s.cfg.Fences.Pair(t); p.GetClusterId() == s.cluster {
		return p.Origin
	}
	return nil
}

// HasPeer reports whether the cluster had a peer when this node last looked.
func (s *Service) HasPeer() bool { return s.hasPeer.Load() }

// awaitCheck lowers s.unchecked until it is 0, or ctx ends.
func (s *Service) awaitCheck(ctx context.Context) {
	for pauses := 0; s.unchecked.Load() != 0 && ctx.Err() == nil; pauses++ {
		limited, cancel := context.WithTimeout(ctx, askTimeout)
		s.askForCheck(limited)
		cancel()
		sleep(ctx, backoff.Policy{Min: retryPause, Max: exchangePause}.Pause(pauses))
	}
}

// askForCheck is one attempt of awaitCheck, which repeats it after any error.
func (s *Service) askForCheck(ctx context.Context) {
	peer, _, err := s.readPeer(ctx)
	if err != nil {
		return
	}
	if peer == nil {
		s.lowerUnchecked(ctx, 0)
		return
	}
	if now, err := s.cfg.Now(ctx); err == nil {
		s.lowerUnchecked(ctx, uint64(now))
	}
	view, _ := s.view(ctx)
	s.askOthers(ctx, view.GetStores(), func(ctx context.Context, c internalpb.PairMemberClient) error {
		since, err := c.Unchecked(ctx, &internalpb.Empty{})
		if err == nil {
			s.lowerUnchecked(ctx, since.At)
		}
		return err
	})
}

// lowerUnchecked lowers s.unchecked if it can first learn the roles that the check has led to.
func (s *Service) lowerUnchecked(ctx context.Context, to uint64) {
	for old := s.unchecked.Load(); to < old && s.cfg.Fences.Learn(ctx) == nil; old = s.unchecked.Load() {
		s.unchecked.CompareAndSwap(old, to)
	}
}

// askOthers calls the given nodes, except this one, and returns those that have failed.
func (s *Service) askOthers(
	ctx context.Context, nodes []*internalpb.StoreStatus, ask func(context.Context, internalpb.PairMemberClient) error,
) (failed []*internalpb.StoreStatus) {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	var calls sync.WaitGroup
	var mu sync.Mutex
	for _, n := range nodes {
		if store := proto.StoreID(n.Store.GetStoreId()); store != s.cfg.Self.Store {
			calls.Go(func() {
				if conn, err := s.cfg.Dial(store); err != nil || ask(ctx, internalpb.NewPairMemberClient(conn)) != nil {
					mu.Lock()
					defer mu.Unlock()
					failed = append(failed, n)
				}
			})
		}
	}
	calls.Wait()
	return failed
}

// refreshNodes makes the nodes act on the stored records. If all is true, it waits until each node has done so, or has been
// silent for too long to serve anybody. Otherwise a node that fails catches up by itself.
func (s *Service) refreshNodes(ctx context.Context, all bool) error {
	if err := s.refresh(ctx); err != nil {
		return err
	}
	for began := time.Now(); time.Since(began) < silenceMax; {
		view, err := s.view(ctx)
		if err != nil {
			return fmt.Errorf("list the nodes: %w", err)
		}
		var recent []*internalpb.StoreStatus
		for _, n := range view.Stores {
			if n.LastHeartbeatMsAgo < silenceMax.Milliseconds() {
				recent = append(recent, n)
			}
		}
		failed := s.askOthers(ctx, recent, func(ctx context.Context, c internalpb.PairMemberClient) error {
			_, err := c.Refresh(ctx, &internalpb.Empty{})
			return err
		})
		if len(failed) == 0 || !all {
			return nil
		}
		if !sleep(ctx, termPause) {
			return fmt.Errorf("wait for node %d: %w", failed[0].Node.GetNodeId(), ctx.Err())
		}
	}
	return nil
}

func (s *Service) refresh(ctx context.Context) error {
	if err := s.cfg.Fences.Learn(ctx); err != nil {
		return err
	}
	if _, _, err := s.readPeer(ctx); err != nil {
		return err
	}
	return s.cfg.Refresh(ctx)
}

// memberServer implements internalpb.PairMemberServer.
type memberServer struct {
	internalpb.UnimplementedPairMemberServer
	s *Service
}

func (m memberServer) Refresh(ctx context.Context, empty *internalpb.Empty) (*internalpb.Empty, error) {
	return empty, m.s.refresh(ctx)
}

func (m memberServer) Unchecked(context.Context, *internalpb.Empty) (*internalpb.UncheckedSince, error) {
	return &internalpb.UncheckedSince{At: m.s.unchecked.Load()}, nil
}
