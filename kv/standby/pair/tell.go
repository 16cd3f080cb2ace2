package pair

import (
	"context"
	"slices"

	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// This file keeps a cluster informed whose own calls do not reach the peer.

// tell sends this cluster's states to a peer that has asked for them in its last answer.
func (r *runner) tell(ctx context.Context) error {
	seen := r.seen.Load()
	if !seen.connected() || seen.answer.Asks == 0 {
		return nil
	}
	states, err := r.states(ctx, nil)
	if err == nil {
		_, err = r.peer.Tell(ctx, &internalpb.TellRequest{Asked: seen.answer, States: states})
	}
	return err
}

func (l linkServer) Tell(ctx context.Context, req *internalpb.TellRequest) (*internalpb.Empty, error) {
	return onRunner(ctx, l.s, internalpb.Link_Tell_FullMethodName, req, (*runner).listen)
}

// listen draws the same conclusions as an exchange. The request has the records from before the peer has read its own (I2).
func (r *runner) listen(ctx context.Context, req *internalpb.TellRequest) (*internalpb.Empty, error) {
	if req.Asked.GetAsks() != r.id || req.States == nil { // the states may be from before a full stop (I4)
		return nil, refuse("the placement driver has moved")
	}
	var before []*record
	for _, st := range req.Asked.States {
		if isPaired(st.Pair) && r.cfg.Fences.IsPaired(idOf(st.Pair)) { // I5
			before = append(before, st.Pair)
		}
	}
	if err := r.reactAll(ctx, before, &sighting{answer: req.States, states: statesByDomain(req.States)}); err != nil {
		return nil, err
	}
	return &internalpb.Empty{}, r.remember(ctx, req.States)
}

func statesByDomain(answer *internalpb.PairStates) map[uint64]*state {
	states := make(map[uint64]*state, len(answer.States))
	for _, st := range answer.States {
		states[st.Pair.GetDomain()] = st
	}
	return states
}

// remember stores what the peer has said about itself.
func (s *Service) remember(ctx context.Context, answer *internalpb.PairStates) error {
	return s.changePeer(ctx, func(peer *internalpb.PeerRecord) {
		noteAnswer(peer, answer)
		if answer.Report != nil && peer.Peer.GetClusterId() == answer.ClusterId && s.cfg.ClusterVersion.Open(version.Readiness) {
			peer.Peer.Addresses = followNodes(peer.Peer.Addresses, peer.Report.GetAddresses(), answer.Report.Addresses)
			peer.Report = answer.Report
		}
	})
}

// followNodes returns the link's addresses after the peer's advertised ones have changed from before to now. A link that has used
// none of them, as behind a load balancer, stays as it is.
func followNodes(used, before, now []string) []string {
	advertised := func(address string) bool { return slices.Contains(before, address) || slices.Contains(now, address) }
	if len(before) == 0 || len(now) == 0 || slices.Equal(before, now) || !slices.ContainsFunc(used, advertised) {
		return used
	}
	next := append(slices.DeleteFunc(slices.Clone(used), advertised), now...)
	return next[:min(len(next), addressesMax)]
}
