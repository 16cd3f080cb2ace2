package conversation

import (
	"context"
	"errors"
	"fmt"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/kv/gateway/route"
	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// Annotate carries out Conversations.Annotate. The gate version.Annotations must be open, and the request needs an id.
func (s *Service) Annotate(ctx context.Context, r *vipkvpb.AnnotateRequest) (*vipkvpb.AnnotateResponse, error) {
	if r.Imported && r.User != "" {
		return s.importAnnotation(ctx, r)
	}
	return s.annotate(ctx, r)
}

func (s *Service) annotate(ctx context.Context, r *vipkvpb.AnnotateRequest) (*vipkvpb.AnnotateResponse, error) {
	p, err := mvcc.NewAnnotatePlan(s.Tenant, r)
	if err == nil {
		err = s.Router.Run(ctx, p, route.AllowAll)
	}
	switch done := p.Response(); {
	case err != nil:
		return nil, err
	case done != nil:
		return &vipkvpb.AnnotateResponse{Version: done.Version, Duplicate: done.Duplicate}, nil
	case r.Seq == 0:
		return nil, status.Error(codes.NotFound, "there is no such conversation; its first record makes it")
	}
	return nil, status.Errorf(codes.NotFound, "there is no record %d", r.Seq)
}

// importAnnotation annotates for a user who need not be a member. EraseUser finds such a user only through the index. So the
// entry is written before the annotation, and again after it, because an erasure may have passed the record in between.
func (s *Service) importAnnotation(ctx context.Context, r *vipkvpb.AnnotateRequest) (*vipkvpb.AnnotateResponse, error) {
	asMember, users := gproto.CloneOf(r), []string{r.User}
	asMember.Imported = false
	resp, err := s.annotate(ctx, asMember)
	_, stranger := errors.AsType[*rpcerr.NotMemberError](err)
	if _, hidden := errors.AsType[*rpcerr.BelowFloorError](err); stranger || hidden {
		if _, err = s.indexSenders(ctx, r.Stream, users); err == nil {
			resp, err = s.annotate(ctx, r)
		}
	} else if !resp.GetDuplicate() {
		return resp, err
	}
	if err != nil {
		return nil, err
	}
	if _, err := s.indexSenders(ctx, r.Stream, users); err != nil {
		return nil, fmt.Errorf("%w: %v", rpcerr.Ambiguous("the annotation is stored, but the call must be repeated"), err)
	}
	return resp, nil
}
