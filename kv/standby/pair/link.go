package pair

import (
	"context"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/kv/standby/journal"
	"github.com/vipkv/vipkv/kv/standby/link"
	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// Link returns the service for the peer's nodes.
func (s *Service) Link() internalpb.LinkServer { return linkServer{s: s} }

// linkServer implements internalpb.LinkServer. Package link has checked the caller.
type linkServer struct {
	internalpb.UnimplementedLinkServer
	s *Service
}

func (l linkServer) Site(ctx context.Context, _ *internalpb.Empty) (*vipkvpb.Site, error) {
	return l.s.GetSite(ctx, nil)
}

func (l linkServer) Greet(ctx context.Context, req *internalpb.Empty) (*internalpb.Empty, error) {
	return onRunner(ctx, l.s, internalpb.Link_Greet_FullMethodName, req,
		func(r *runner, ctx context.Context, _ *internalpb.Empty) (*internalpb.Empty, error) {
			_, err := r.meetPeer(ctx)
			return req, err
		})
}

func (l linkServer) ShareAuthority(ctx context.Context, req *internalpb.ClientAuthorityRecord) (*internalpb.ClientAuthorityRecord, error) {
	return l.s.adopt(ctx, req)
}

func (l linkServer) Check(ctx context.Context, req *internalpb.Candidates) (*internalpb.Empty, error) {
	return &internalpb.Empty{}, l.s.checkCandidates(ctx, req.Tenants)
}

func (l linkServer) State(ctx context.Context, req *internalpb.Empty) (*internalpb.PairStates, error) {
	return onRunner(ctx, l.s, internalpb.Link_State_FullMethodName, req, (*runner).states)
}

func (l linkServer) Yield(ctx context.Context, req *internalpb.PairList) (*internalpb.Empty, error) {
	return onRunner(ctx, l.s, internalpb.Link_Yield_FullMethodName, req, (*runner).beginYield)
}

func (l linkServer) Release(ctx context.Context, req *internalpb.ReleaseRequest) (*internalpb.Empty, error) {
	return onRunner(ctx, l.s, internalpb.Link_Release_FullMethodName, req, (*runner).release)
}

func (l linkServer) Records(ctx context.Context, req *internalpb.PairList) (*internalpb.CopiedRecordsList, error) {
	var tenants []*internalpb.JournalTenant
	for _, theirs := range req.Pairs {
		tenants = append(tenants, &internalpb.JournalTenant{Id: theirs.PeerTenant})
	}
	pairs, err := l.permit(ctx, isCopied, tenants...)
	if err != nil {
		return nil, err
	}
	if err := l.s.recheckLabels(ctx, pairs); err != nil {
		return nil, err
	}
	return l.s.readRecords(ctx, pairs)
}

// isCopied reports whether the peer may read a tenant. The last trim of a switch finds a standby.
func isCopied(p *record) bool { return isSource(p) || follows(p) }

// permit returns the stored records of some tenants, and fails unless all of them are allowed (I5).
func (l linkServer) permit(ctx context.Context, allowed func(*record) bool, tenants ...*internalpb.JournalTenant) (pairs []*record, _ error) {
	if err := l.s.cfg.Fences.Learn(ctx); err != nil {
		return nil, err
	}
	for _, t := range tenants {
		p := l.s.cfg.Fences.Pair(proto.TenantID(t.GetId()))
		if pairs = append(pairs, p); !allowed(p) {
			return nil, status.Errorf(codes.PermissionDenied, "tenant %d is not being copied between the clusters", t.GetId())
		}
	}
	return pairs, nil
}

func (s *Service) feed() journal.Feed { return journal.Feed{Journal: s.cfg.Journal, KV: s.cfg.KV} }

func (l linkServer) Begin(ctx context.Context, req *internalpb.JournalBeginRequest) (*internalpb.JournalBeginResponse, error) {
	if _, err := l.permit(ctx, isCopied, req.Tenant); err != nil {
		return nil, err
	}
	return l.s.feed().Begin(ctx, req)
}

func (l linkServer) Round(ctx context.Context, req *internalpb.JournalRoundRequest) (*internalpb.LinkRound, error) {
	allowed := isCopied
	if req.To == journal.CheckOnly {
		allowed = isPaired // a stale standby may check its position
	}
	if _, err := l.permit(ctx, allowed, req.Tenants...); err != nil {
		return nil, err
	}
	round, err := l.s.feed().Round(ctx, req)
	if err != nil {
		return nil, err
	}
	recordsVersion, err := l.s.cfg.Registry.MarksVersion(ctx)
	return &internalpb.LinkRound{Round: round, RecordsVersion: recordsVersion}, err
}

func (l linkServer) Rows(ctx context.Context, req *internalpb.JournalRowsRequest) (*internalpb.JournalRowsResponse, error) {
	if _, err := l.permit(ctx, isCopied, req.Tenant); err != nil {
		return nil, err
	}
	return l.s.feed().Rows(ctx, req)
}

func (l linkServer) Trim(ctx context.Context, req *internalpb.JournalTrimRequest) (*internalpb.JournalTrimResponse, error) {
	if _, err := l.permit(ctx, isCopied, req.Tenants...); err != nil {
		return nil, err
	}
	return l.s.feed().Trim(ctx, req)
}

// source implements follow.Source with calls to the peer.
type source struct {
	r    *runner
	peer internalpb.LinkClient
}

func newSource(r *runner, c *link.Client) source {
	return source{r, internalpb.NewLinkClient(c.Patient(dataTimeout))}
}

func (s source) Begin(ctx context.Context, req *internalpb.JournalBeginRequest) (*internalpb.JournalBeginResponse, error) {
	return s.peer.Begin(ctx, req)
}

// Round first copies the records that have changed up to the round's end, and leaves out the tenants for which that fails (I3).
func (s source) Round(ctx context.Context, req *internalpb.JournalRoundRequest) (*internalpb.JournalRoundResponse, error) {
	asked, held := s.withoutHeld(req.Tenants)
	if len(asked) == 0 {
		return &internalpb.JournalRoundResponse{Failures: held}, nil
	}
	resp, err := s.peer.Round(ctx, &internalpb.JournalRoundRequest{Tenants: asked, To: req.To, BytesMax: req.BytesMax})
	behind := func() bool {
		seen := s.r.seen.Load()
		return seen.setbacks == nil || resp.RecordsVersion > seen.copied
	}
	if err == nil && behind() {
		ctx, cancel := context.WithTimeout(ctx, taskTimeout)
		defer cancel()
		err = s.r.exchanging.do(ctx, func() error {
			if !behind() {
				return nil
			}
			return s.r.exchangeInTurn(ctx)
		})
	}
	if err != nil {
		return nil, err
	}
	_, heldSince := s.withoutHeld(asked)
	journal.LeaveOut(resp.Round, append(held, heldSince...))
	return resp.Round, nil
}

// withoutHeld returns those of the peer's tenants whose standbys get their records, and failures for the others.
func (s source) withoutHeld(tenants []*internalpb.JournalTenant) (free []*internalpb.JournalTenant, held []*internalpb.JournalFailure) {
	seen, byJournal := s.r.seen.Load(), map[uint64]string{}
	for _, p := range s.r.cfg.Fences.Pairs() {
		if setback := seen.setbacks[p.Domain]; setback.holds {
			byJournal[p.Journal] = setback.text
		} else if p.Step == stale {
			byJournal[p.Journal] = p.Reason
		}
	}
	for _, t := range tenants {
		if reason, found := byJournal[t.Journal]; found {
			held = append(held, &internalpb.JournalFailure{Tenant: t.Id, Reason: reason})
		} else {
			free = append(free, t)
		}
	}
	return free, held
}

func (s source) Rows(ctx context.Context, req *internalpb.JournalRowsRequest) (*internalpb.JournalRowsResponse, error) {
	return s.peer.Rows(ctx, req)
}

func (s source) Trim(ctx context.Context, req *internalpb.JournalTrimRequest) (*internalpb.JournalTrimResponse, error) {
	return s.peer.Trim(ctx, req)
}

// meetPeer is an exchange for a command that needs the peer. The second attempt has a new connection.
func (r *runner) meetPeer(ctx context.Context) (*internalpb.PeerRecord, error) {
	peer, err := r.requirePeer(ctx)
	if err != nil || r.exchange(ctx) == nil {
		return peer, err
	}
	return peer, ofPeer(peer, r.exchange(ctx))
}
