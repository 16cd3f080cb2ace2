package pair

import (
	"bytes"
	"cmp"
	"context"
	"crypto/x509"
	"encoding/hex"
	"errors"
	"fmt"
	"net"
	"slices"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/kv/standby/link"
	"github.com/vipkv/vipkv/kv/tenant"
	"github.com/vipkv/vipkv/proto/event"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

const (
	// peerKey is the key of the PeerRecord.
	peerKey = "standby/peer"

	addressesMax    = 64
	addressBytesMax = 260
)

// readPeer returns the PeerRecord and its version, or nil if the cluster has no peer.
func (s *Service) readPeer(ctx context.Context) (*internalpb.PeerRecord, uint64, error) {
	value, stored, found, err := s.cfg.KV.Get(ctx, peerKey)
	if err != nil {
		return nil, 0, fmt.Errorf("read %s: %w", peerKey, err)
	}
	if s.hasPeer.Store(found); !found {
		return nil, 0, nil
	}
	peer := new(internalpb.PeerRecord)
	return peer, stored, gproto.Unmarshal(value, peer)
}

// requirePeer returns the PeerRecord, or the reason why the cluster may not use a link.
func (s *Service) requirePeer(ctx context.Context) (*internalpb.PeerRecord, error) {
	switch peer, _, err := s.readPeer(ctx); {
	case err != nil:
		return nil, err
	case peer == nil:
		return nil, refuse("the cluster is not paired; see `vipkv standby pair --help`")
	case peer.ClusterId != s.cluster:
		return nil, refuse("the cluster is a recovery or a copy of %s, so its link has stopped: promote the other side if that "+
			"has more, repeat `vipkv standby pair`, and rejoin; or end the pairing with `vipkv standby remove --force`", peer.Name)
	default:
		return peer, nil
	}
}

// Peer implements link.PeerFunc.
func (s *Service) Peer(ctx context.Context) (*internalpb.PeerRecord, error) {
	return s.requirePeer(ctx)
}

// changePeer edits the PeerRecord, which is empty if there is none. A record without a peer is deleted.
func (s *Service) changePeer(ctx context.Context, edit func(*internalpb.PeerRecord)) error {
	for {
		old, stored, err := s.readPeer(ctx)
		if err != nil {
			return err
		}
		peer := new(internalpb.PeerRecord)
		gproto.Merge(peer, old)
		if edit(peer); gproto.Equal(peer, old) || old == nil && peer.Peer == nil {
			return nil
		}
		m := tenant.Mutation{Key: peerKey, Delete: peer.Peer == nil}
		if !m.Delete {
			if m.Value, err = gproto.Marshal(peer); err != nil {
				return err
			}
		}
		err = s.cfg.KV.Commit(ctx, []tenant.Condition{{Key: peerKey, Version: stored}}, []tenant.Mutation{m})
		if _, raced := errors.AsType[*rpcerr.ConditionFailedError](err); !raced {
			return err
		}
	}
}

// ofPeer turns the error of a call to the peer into one for the operator.
func ofPeer(peer *internalpb.PeerRecord, err error) error {
	switch status.Code(err) {
	case codes.OK:
		return nil
	case codes.FailedPrecondition:
		return refuse("%s: %s", peer.Peer.Name, textOf(err))
	}
	return refuse("%s does not reach %s (%s); check that it runs, and the network between the peer ports, then repeat the command",
		peer.Name, peer.Peer.Name, textOf(err))
}

// peerSite asks the peer for its present description.
func (s *Service) peerSite(ctx context.Context, peer *internalpb.PeerRecord) (*vipkvpb.Site, error) {
	limited, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	site, err := s.peer.Site(limited, &internalpb.Empty{})
	if err != nil && ctx.Err() == nil {
		s.control.Reset()
	}
	return site, ofPeer(peer, err)
}

func rootKeyText(id, fingerprint string) string { return id + " " + fingerprint }

// GetSite implements vipkvpb.StandbyServer.
func (s *Service) GetSite(ctx context.Context, _ *vipkvpb.GetSiteRequest) (*vipkvpb.Site, error) {
	view, err1 := s.view(ctx)
	root, err2 := s.cfg.Registry.RootKey(ctx)
	peer, _, err3 := s.readPeer(ctx)
	if err := cmp.Or(err1, err2, err3); err != nil {
		return nil, err
	}
	site := &vipkvpb.Site{Name: peer.GetName(), ClusterId: s.cluster, Authority: s.cfg.MemberAuthority,
		ClusterVersion: uint32(s.cfg.ClusterVersion.Current()), ActiveRootKey: rootKeyText(root.Id, root.Fingerprint),
		Resealing: !root.Done, Addresses: addressesIn(view)}
	holders := map[string]int{}
	for _, n := range view.Stores {
		newest := uint32(version.Of(n.Node.GetNewestVersion()))
		site.NewestVersion = min(cmp.Or(site.NewestVersion, newest), newest)
		for _, k := range n.Node.GetRootKeys() {
			key := rootKeyText(k.Id, k.Fingerprint)
			if holders[key]++; holders[key] == len(view.Stores) {
				site.RootKeys = append(site.RootKeys, key)
			}
		}
	}
	return site, nil
}

// Pair implements vipkvpb.StandbyServer.
func (s *Service) Pair(ctx context.Context, req *vipkvpb.PairRequest) (*vipkvpb.StandbySummary, error) {
	return onRunner(ctx, s, vipkvpb.Standby_Pair_FullMethodName, req, (*runner).pair)
}

func (r *runner) pair(ctx context.Context, req *vipkvpb.PairRequest) (*vipkvpb.StandbySummary, error) {
	if err := checkPairRequest(req); err != nil {
		return nil, err
	}
	if err := r.pairing.do(ctx, func() error { return r.storePeer(ctx, req) }); err != nil {
		return nil, err
	}
	if req.Complete {
		peer, err := r.requirePeer(ctx)
		if err != nil {
			return nil, err
		}
		if _, err := r.peer.Greet(ctx, &internalpb.Empty{}); err != nil {
			return nil, ofPeer(peer, err)
		}
		if err := r.shareAuthority(ctx, peer); err != nil {
			return nil, err
		}
		if err := r.exchange(ctx); err != nil {
			return nil, ofPeer(peer, err)
		}
	}
	r.cfg.Events.Emit(event.Event{Kind: event.Cluster}, "the cluster was paired with %s (%s)", req.Peer.Name, req.Peer.ClusterId)
	st, err := r.status(ctx, "")
	return st.GetSummary(), err
}

func checkPairRequest(req *vipkvpb.PairRequest) error {
	if err := cmp.Or(tenant.CheckName(req.Name), tenant.CheckName(req.Peer.GetName())); err != nil {
		return err
	}
	if id, err := hex.DecodeString(req.Peer.ClusterId); err != nil || len(id) != 16 {
		return rpcerr.Invalid("peer.cluster_id", "must have 32 hexadecimal digits")
	}
	if _, err := x509.ParseCertificate(req.Peer.Authority); err != nil {
		return rpcerr.Invalid("peer.authority", "is not a certificate")
	}
	malformed := func(address string) bool {
		host, port, err := net.SplitHostPort(address)
		return err != nil || host == "" || port == "" || len(address) > addressBytesMax
	}
	if n := len(req.Peer.Addresses); n == 0 || n > addressesMax || slices.ContainsFunc(req.Peer.Addresses, malformed) {
		return rpcerr.Invalid("peer.addresses", fmt.Sprintf("must be 1 to %d of HOST:PORT", addressesMax))
	}
	return nil
}

// storePeer stores a peer that fits this cluster. It may replace one from which it was recovered.
func (r *runner) storePeer(ctx context.Context, req *vipkvpb.PairRequest) error {
	own, err1 := r.GetSite(ctx, nil)
	old, _, err2 := r.readPeer(ctx)
	if err := cmp.Or(err1, err2, r.disown(ctx)); err != nil {
		return err
	}
	other := req.Peer
	switch {
	case other.ClusterId == r.cluster:
		return refuse("%s and %s are the same cluster", req.Name, other.Name)
	case other.Name == req.Name:
		return rpcerr.Invalid("name", "must differ from the peer's")
	case old != nil && !bytes.Equal(old.Peer.Authority, other.Authority):
		return refuse("%s is paired with another cluster, %s (%s), and can have only one peer; first run `vipkv standby unpair`",
			req.Name, old.Peer.Name, old.Peer.ClusterId)
	case !slices.Contains(other.RootKeys, own.ActiveRootKey) || !slices.Contains(own.RootKeys, other.ActiveRootKey):
		return refuse("%s and %s have different keyfiles (their active root keys are %s and %s); "+
			"found the standby's cluster with a copy of the primary's keyfile", req.Name, other.Name, own.ActiveRootKey, other.ActiveRootKey)
	case old == nil && own.ClusterVersion != other.ClusterVersion:
		return refuse("%s has the cluster version %d, and %s has %d; upgrade the older one, and run `vipkv upgrade finish` there",
			req.Name, own.ClusterVersion, other.Name, other.ClusterVersion)
	}
	if err := r.tryAddresses(ctx, old, other); err != nil {
		return err
	}
	defer r.wake()
	defer r.resetLink()
	return r.changePeer(ctx, func(peer *internalpb.PeerRecord) {
		if peer.Peer.GetClusterId() != other.ClusterId {
			peer.Revoked = nil
		}
		peer.Name, peer.ClusterId = req.Name, r.cluster
		peer.Peer = &vipkvpb.Site{Name: other.Name, ClusterId: other.ClusterId, Authority: other.Authority, Addresses: other.Addresses}
	})
}

// tryAddresses fails if new addresses of the peer would end a link that works.
func (r *runner) tryAddresses(ctx context.Context, old *internalpb.PeerRecord, other *vipkvpb.Site) error {
	if !r.seen.Load().connected() || old.GetPeer().GetClusterId() != other.ClusterId || slices.Equal(old.Peer.Addresses, other.Addresses) {
		return nil
	}
	next := gproto.CloneOf(old)
	next.Peer.Addresses = other.Addresses
	trial := link.NewClient(r.cfg.Dialer, func(context.Context) (*internalpb.PeerRecord, error) { return next, nil })
	defer trial.Close()
	_, err := internalpb.NewLinkClient(trial.Patient(answerTimeout)).Site(ctx, &internalpb.Empty{})
	return ofPeer(next, err)
}

func (s *Service) resetLink() {
	s.control.Reset()
	s.data.reset()
}

// shareAuthority gives both clusters one authority for clients, which the former ones endorse. That is the peer's, unless
// this cluster has an old authority, because an endorsement cannot be passed on.
func (s *Service) shareAuthority(ctx context.Context, peer *internalpb.PeerRecord) error {
	offer, err := s.cfg.Authority(ctx)
	if err != nil {
		return err
	}
	if len(offer.Before) == 0 {
		offer = new(internalpb.ClientAuthorityRecord)
	}
	for range 2 {
		theirs, err := s.peer.ShareAuthority(ctx, offer)
		if err != nil {
			return ofPeer(peer, err)
		}
		if offer, err = s.adopt(ctx, theirs); err != nil {
			return err
		}
	}
	return nil
}

// checkAuthority fails if shareAuthority has not finished, so that this cluster's clients may not accept the peer.
func (s *Service) checkAuthority(ctx context.Context, peer *internalpb.PeerRecord) error {
	theirs, err := s.peer.ShareAuthority(ctx, new(internalpb.ClientAuthorityRecord))
	if err != nil {
		return ofPeer(peer, err)
	}
	own, err := s.cfg.Authority(ctx)
	if err == nil && !bytes.Equal(own.Certificate, theirs.Certificate) {
		return refuse("%s and %s have different certificate authorities for clients; repeat `vipkv standby pair`", peer.Name, peer.Peer.Name)
	}
	return err
}

// adopt adopts an authority, unless it is empty, and returns the resulting one.
func (s *Service) adopt(ctx context.Context, other *internalpb.ClientAuthorityRecord) (*internalpb.ClientAuthorityRecord, error) {
	if len(other.Certificate) == 0 {
		return s.cfg.Authority(ctx)
	}
	err := s.cfg.Adopt(ctx, other)
	if status.Code(err) == codes.FailedPrecondition {
		return nil, refuse("the clusters have too many old certificate authorities; retire them with `vipkv cluster authority end`, and pair again")
	}
	if err := cmp.Or(err, s.refreshNodes(ctx, false)); err != nil {
		return nil, err
	}
	return s.cfg.Authority(ctx)
}

// Unpair implements vipkvpb.StandbyServer.
func (s *Service) Unpair(ctx context.Context, req *vipkvpb.UnpairRequest) (*vipkvpb.UnpairResponse, error) {
	return onRunner(ctx, s, vipkvpb.Standby_Unpair_FullMethodName, req, (*runner).unpair)
}

func (r *runner) unpair(ctx context.Context, _ *vipkvpb.UnpairRequest) (*vipkvpb.UnpairResponse, error) {
	return &vipkvpb.UnpairResponse{}, r.pairing.do(ctx, func() error {
		peer, _, err1 := r.readPeer(ctx)
		pairs, err2 := r.pairs(ctx, isPaired)
		if err := cmp.Or(err1, err2); err != nil || peer == nil {
			return err
		}
		if len(pairs) > 0 {
			return refuse("%s: still paired; first run `vipkv standby remove --all` on the standby's cluster, "+
				"or here with --force if that is lost", nameSome(pairs[0].Name, len(pairs)))
		}
		if err := r.sweep(ctx); err != nil {
			return err
		}
		if err := r.changePeer(ctx, (*internalpb.PeerRecord).Reset); err != nil {
			return err
		}
		r.resetLink()
		r.cfg.Events.Emit(event.Event{Kind: event.Cluster, Severity: event.Warning}, "the cluster was unpaired from %s", peer.Peer.Name)
		return r.refreshNodes(ctx, false)
	})
}
