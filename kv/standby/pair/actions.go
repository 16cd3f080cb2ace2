package pair

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/encryption"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// This file has the pair's part in the other actions of operators. Package tenant refuses those on a standby.

// Resume implements admin.Pairs.
func (s *Service) Resume(ctx context.Context, t *internalpb.TenantRecord) error {
	if t.PairRole == unpaired {
		return nil
	} else if t.PairRole != primary {
		return errNotResumed(t.Name)
	}
	return s.resume(ctx, []*record{{Tenant: t.Id}})
}

// Require implements admin.Pairs.
func (s *Service) Require(ctx context.Context, t *internalpb.TenantRecord, labels map[string]string) error {
	if t.PairRole != primary {
		return nil
	}
	differs := func(p *record) bool { return p.Tenant == t.Id && !p.Overridden && !maps.Equal(p.Require, labels) }
	pairs, err := s.pairs(ctx, differs)
	if err != nil || len(pairs) == 0 {
		return err
	}
	if p := gproto.CloneOf(pairs[0]); len(labels) > 0 && journals(p) {
		p.Require = labels
		if err := s.checkWithPeer(ctx, &candidate{Pair: p, Keys: t.Keys}); err != nil {
			return refuse("%s. If the tenant's standby cannot obey this policy, "+
				"first run `vipkv standby remove %s` on its cluster", textOf(err), t.Name)
		}
	}
	return s.change(ctx, differs, func(p *record) { p.Require = labels })
}

// CheckKeys fails if the keys of an external service are a paired tenant's, and the peer cannot unwrap them.
func (s *Service) CheckKeys(ctx context.Context, keys *internalpb.TenantKeys) error {
	if encryption.ServiceOf(keys) == encryption.KeyfileService {
		return nil
	}
	pairs, err := s.pairs(ctx, func(p *record) bool { return journals(p) && p.Domain == keys.DomainId })
	if err != nil || len(pairs) == 0 {
		return err
	}
	return s.checkWithPeer(ctx, &candidate{Pair: &record{Name: pairs[0].Name, Journal: pairs[0].Journal}, Keys: keys})
}

func (s *Service) checkWithPeer(ctx context.Context, c *candidate) error {
	peer, _, err := s.askPeer(ctx)
	if err != nil || peer == nil {
		return err
	}
	_, err = s.peer.Check(ctx, &internalpb.Candidates{Tenants: []*candidate{c}})
	return ofPeer(peer, err)
}

// AwaitStandby returns nil once a tenant's standby, if it has one, has its present keys and rows. It needs the runner.
// It first reads a row of each tenant, and then calls waits, unless it has nothing to wait for.
func (s *Service) AwaitStandby(ctx context.Context, t proto.TenantID, waits func()) error {
	if err := s.cfg.Fences.Learn(ctx); err != nil || !journals(s.cfg.Fences.Pair(t)) {
		return err
	}
	p := s.cfg.Fences.Pair(t)
	now, err1 := s.cfg.Now(ctx)
	stampOf, err2 := s.stamps(ctx)
	if err := cmp.Or(err1, err2); err != nil {
		return err
	}
	waits()
	ctx, cancel := context.WithTimeout(ctx, catchUpTimeout)
	defer cancel()
	for r := s.runner.Load(); r != nil && r.seen.Load().connected() && sleep(ctx, retryPause); {
		st := r.seen.Load().states[p.GetDomain()]
		if st.GetPosition() >= uint64(now) && st.Pair.Journal == p.Journal && st.Stamp.GetRecords() >= stampOf(p).GetRecords() {
			// A standby that is rolled back to an earlier position must not get the keys that follow; see checkPositions.
			_, err := s.feed().Trim(ctx, &internalpb.JournalTrimRequest{
				Tenants: []*internalpb.JournalTenant{{Id: p.Tenant, Journal: p.Journal, At: uint64(now)}}})
			return err
		}
	}
	return errors.New("the tenant's standby is behind: see `vipkv standby status`")
}

// askPeer returns the PeerRecord and the peer's present description, or nil if the cluster has no link.
func (s *Service) askPeer(ctx context.Context) (*internalpb.PeerRecord, *vipkvpb.Site, error) {
	if !s.cfg.ClusterVersion.Open(version.Standby) {
		return nil, nil, nil
	}
	peer, _, err := s.readPeer(ctx)
	if err != nil || peer.GetClusterId() != s.cluster {
		return nil, nil, err
	}
	site, err := s.peerSite(ctx, peer)
	return peer, site, err
}

// CheckRootKey implements admin.Pairs.
func (s *Service) CheckRootKey(ctx context.Context, id, fingerprint string) error {
	peer, site, err := s.askPeer(ctx)
	if err != nil || peer == nil || slices.Contains(site.RootKeys, rootKeyText(id, fingerprint)) {
		return err
	}
	return refuse("nodes of the paired cluster %s lack the root key %s: copy the keyfile there, and restart them one after the other",
		peer.Peer.Name, id)
}

// MarkNeededRootKeys implements admin.Pairs.
func (s *Service) MarkNeededRootKeys(ctx context.Context, keys []*vipkvpb.RootKeyInfo) error {
	unused := func(k *vipkvpb.RootKeyInfo) bool { return k.State == vipkvpb.RootKeyState_ROOT_KEY_STATE_UNUSED }
	if !slices.ContainsFunc(keys, unused) {
		return nil
	}
	peer, site, err := s.askPeer(ctx)
	if peer == nil {
		return err
	}
	for _, k := range keys {
		if unused(k) && (err != nil || site.Resealing || site.ActiveRootKey == rootKeyText(k.Id, k.Fingerprint)) {
			k.State, k.NeededBy = vipkvpb.RootKeyState_ROOT_KEY_STATE_NEEDED, peer.Peer.Name
		}
	}
	return nil
}

// CheckUpgrade implements admin.Pairs. A superseded tenant can be promoted only after the upgrade. So a cluster with one does
// without a silent peer, unless it has a journal for it.
func (s *Service) CheckUpgrade(ctx context.Context, to uint32) error {
	peer, site, err := s.askPeer(ctx)
	if err != nil && peer != nil && !s.cfg.ClusterVersion.Open(version.Readiness) {
		pairs, _ := s.pairs(ctx, nil) // without them, the upgrade is refused
		if slices.ContainsFunc(pairs, func(p *record) bool { return p.Role == superseded }) && !slices.ContainsFunc(pairs, isSource) {
			return nil
		}
	}
	if err != nil || peer == nil {
		return err
	}
	own, err := s.GetSite(ctx, nil)
	if to = cmp.Or(to, own.GetNewestVersion()); err != nil || to <= site.NewestVersion {
		return err
	}
	return refuse("nodes of the paired cluster %s do not know the cluster version %d: first replace their binaries", peer.Peer.Name, to)
}

// ReplaceAuthority implements admin.Pairs.
func (s *Service) ReplaceAuthority(ctx context.Context, replace func(context.Context) (*vipkvpb.Authority, error)) (*vipkvpb.Authority, error) {
	peer, _, err := s.askPeer(ctx)
	if err != nil {
		return nil, err
	}
	if peer == nil {
		return replace(ctx)
	}
	theirs, err := s.peer.ShareAuthority(ctx, new(internalpb.ClientAuthorityRecord))
	if err != nil {
		return nil, ofPeer(peer, err)
	}
	if len(theirs.Before) > 0 {
		return nil, refuse("the paired cluster %s has an old authority: first run `vipkv cluster authority end` on both", peer.Peer.Name)
	}
	replaced, err := replace(ctx)
	if err != nil {
		return nil, err
	}
	if err := s.shareAuthority(ctx, peer); err != nil {
		return nil, refuse("the authority is replaced, but new credentials do not work on %s until you repeat `vipkv standby pair`: %s",
			peer.Peer.Name, textOf(err))
	}
	return replaced, nil
}
