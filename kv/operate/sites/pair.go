package sites

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/kv/client"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// addressesMax is the number of addresses that a cluster stores for its peer.
const addressesMax = 64

// Site is one cluster of a pair.
type Site struct {
	Name  string
	Admin *client.Admin
	// Addresses are where the other cluster reaches this one's peer ports. By default, that keeps the addresses that it has. If
	// its link is down, it also gets those that this cluster's nodes advertise.
	Addresses []string
}

// side is a Site as Pair has found it.
type side struct {
	Site
	described *vipkvpb.Site
	before    *vipkvpb.StandbySummary // nil: it had no peer
}

func (s Site) wrap(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%s: %w", s.Name, err)
}

func (s Site) describe(ctx context.Context) (side, error) {
	described, err := s.Admin.Site(ctx)
	if err != nil {
		return side{}, s.wrap(err)
	}
	st, err := s.Admin.StandbyStatus(ctx, "")
	return side{s, described, st.GetSummary()}, s.wrap(err)
}

func (s side) pairWith(ctx context.Context, other side, complete bool) error {
	peer := gproto.CloneOf(other.described)
	switch peer.Name = other.Name; {
	case len(other.Addresses) > 0:
		peer.Addresses = other.Addresses
	case s.before.GetConnected() && s.before.PeerClusterId == peer.ClusterId:
		peer.Addresses = s.before.PeerAddresses
	default:
		known := s.before.GetPeerAddresses()
		all := slices.Concat(known, slices.DeleteFunc(peer.Addresses, func(a string) bool { return slices.Contains(known, a) }))
		peer.Addresses = all[:min(len(all), addressesMax)]
	}
	_, err := s.Admin.Pair(ctx, &vipkvpb.PairRequest{Name: s.Name, Peer: peer, Complete: complete})
	return s.wrap(err)
}

// undo gives a cluster the peer that it had before, if that has changed.
func (s side) undo(ctx context.Context, other side) error {
	st, err := s.Admin.StandbyStatus(ctx, "")
	switch now, old := st.GetSummary(), s.before; {
	case now.GetPeerClusterId() != other.described.ClusterId:
	case old == nil:
		err = s.Admin.Unpair(ctx)
	case now.Name != old.Name || now.Peer != old.Peer || now.PeerClusterId != old.PeerClusterId || !slices.Equal(now.PeerAddresses, old.PeerAddresses):
		peer := gproto.CloneOf(other.described)
		peer.Name, peer.ClusterId, peer.Addresses = old.Peer, old.PeerClusterId, old.PeerAddresses
		_, err = s.Admin.Pair(ctx, &vipkvpb.PairRequest{Name: old.Name, Peer: peer})
	}
	return s.wrap(err)
}

// Pair makes two clusters each other's peer. The second one adopts the certificate authority of the first one's clients. After a
// failure, Pair gives both the peers and addresses that they had, even if ctx has ended.
func Pair(ctx context.Context, first, second Site) error {
	a, err1 := first.describe(ctx)
	b, err2 := second.describe(ctx)
	if err := cmp.Or(err1, err2); err != nil {
		return err
	}
	err := a.pairWith(ctx, b, false)
	if err == nil {
		err = b.pairWith(ctx, a, true)
	}
	if err == nil {
		return nil
	}
	ctx = context.WithoutCancel(ctx) // the clients' timeouts remain
	if left := errors.Join(a.undo(ctx, b), b.undo(ctx, a)); left != nil {
		return fmt.Errorf("%w; the change may remain on %v", err, left)
	}
	return err
}

// Unpair makes clusters forget their peer. It changes none if one of them does not answer, or has a paired tenant.
func Unpair(ctx context.Context, all ...Site) error {
	for _, s := range all {
		st, err := s.Admin.StandbyStatus(ctx, "")
		for _, t := range st.GetTenants() {
			if err == nil && t.State != vipkvpb.PairState_PAIR_STATE_REMOVING {
				err = status.Errorf(codes.FailedPrecondition, "tenant %s is still paired; see `vipkv standby remove --help`", t.Name)
			}
		}
		if err != nil {
			return s.wrap(err)
		}
	}
	for _, s := range all {
		if err := s.Admin.Unpair(ctx); err != nil {
			return s.wrap(err)
		}
	}
	return nil
}
