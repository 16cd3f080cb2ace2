package conversation

import (
	"bytes"
	"context"
	"errors"

	"github.com/vipkv/vipkv/kv/gateway/route"
	"github.com/vipkv/vipkv/proto/rpcerr"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// eraseStepsMax bounds the removals and the commands on records in one call of EraseUser.
const eraseStepsMax = 32

// erasure is one call of EraseUser.
type erasure struct {
	*Service
	user   string
	remove Remover
	at     token // how far the erasure of one stream has come
	steps  int
	resp   *vipkvpb.EraseUserResponse
}

// Remover carries out a SetMembers that has no request id yet.
type Remover func(context.Context, *vipkvpb.SetMembersRequest, ...*vipkvpb.MemberCondition) (*vipkvpb.SetMembersResponse, error)

// EraseUser carries out Conversations.EraseUser. It first removes the user from all streams, which ends the user's access
// and moves the streams to the list of those that were left. Then it erases these one by one (I3).
func (s *Service) EraseUser(ctx context.Context, req *vipkvpb.EraseUserRequest, remove Remover) (*vipkvpb.EraseUserResponse, error) {
	e := &erasure{Service: s, user: req.User, remove: remove, at: token{kind: tokenErase, user: hashOf(req.User)},
		resp: &vipkvpb.EraseUserResponse{}}
	err := mvcc.ValidUser("user", req.User)
	if err == nil && len(req.ResumeToken) > 0 {
		e.at, err = e.at.decode("resume_token", req.ResumeToken)
	}
	for found := true; err == nil && found; {
		if e.steps >= eraseStepsMax {
			e.resp.ResumeToken = e.at.encode()
			return e.resp, nil
		}
		if found, err = e.visit(ctx, false); err == nil && !found {
			found, err = e.visit(ctx, true)
		}
	}
	if err != nil {
		return e.resp, err
	}
	now, err := s.now(ctx)
	e.resp.At = uint64(now)
	return e.resp, err
}

// visit works on the first entries of one list, and reports whether it has any.
func (e *erasure) visit(ctx context.Context, left bool) (found bool, err error) {
	entries, err := e.list(ctx, &internalpb.IndexRequest{User: e.user, Left: left, Limit: eraseStepsMax}, nil)
	for i := 0; err == nil && i < len(entries) && e.steps < eraseStepsMax; i++ {
		if !left {
			e.steps++
			_, err = e.remove(ctx, &vipkvpb.SetMembersRequest{Stream: entries[i].Stream, Remove: []string{e.user}})
		}
		// A conflict means that the stream is missing, as it may be after a recovery. Records of it may be left.
		if _, missing := errors.AsType[*rpcerr.StreamConflictError](err); left || missing {
			err = e.eraseStream(ctx, left, entries[i])
		}
	}
	return len(entries) > 0, err
}

// eraseStream erases the user from one stream and deletes its entry, unless the call's steps are used up before that.
func (e *erasure) eraseStream(ctx context.Context, left bool, entry *internalpb.IndexEntry) error {
	// If the entry has another version, the user was a member again since the token.
	if !bytes.Equal(e.at.stream, entry.Stream) || e.at.at != entry.Version || e.at.number == 0 {
		e.at.stream, e.at.at, e.at.number = entry.Stream, entry.Version, 1
	}
	now, err := e.now(ctx) // it bounds the commands, because an attempt may arrive after the user has come back
	if err != nil {
		return err
	}
	p := mvcc.NewErasePlan(e.Tenant, &internalpb.EraseSenderRequest{
		Stream: entry.Stream, User: e.user, FromSeq: e.at.number, ErasedAt: uint64(now)}, max(eraseStepsMax-e.steps, 1))
	err = e.Router.Run(ctx, p, route.AllowAll)
	total, stepsLeft := p.Response()
	e.at.number, e.resp.Records, e.steps = total.NextSeq, e.resp.Records+total.Records, eraseStepsMax-stepsLeft
	if err != nil || total.NextSeq != 0 {
		return err
	}
	_, err = send[*internalpb.Empty](ctx, e.Service, &internalpb.DropIndexRequest{User: e.user, Left: left, Entry: entry})
	e.resp.Conversations++
	return err
}
