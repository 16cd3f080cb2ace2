package conversation

import (
	"bytes"
	"cmp"
	"context"
	"slices"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/kv/gateway/route"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/proto/wait"
	"github.com/vipkv/vipkv/txn/coordinator"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// Service acts for one tenant. The gate version.Members must be open.
type Service struct {
	Tenant  proto.TenantID
	Router  *route.Router
	Commits *coordinator.Coordinator
}

// send executes one command, and returns its answer.
func send[Answer gproto.Message](ctx context.Context, s *Service, request gproto.Message) (Answer, error) {
	return coordinator.Execute[Answer](ctx, s.Router.Send, s.Tenant, request)
}

// now returns a fresh timestamp.
func (s *Service) now(ctx context.Context) (proto.Timestamp, error) {
	now, err := s.Commits.Begin(ctx)
	if err != nil { // Unavailable lets the client retry on a node that can reach the oracle
		return 0, status.Errorf(codes.Unavailable, "take a timestamp: %v", err)
	}
	return now, nil
}

// list reads a list of the index from r.From on, until it has r.Limit entries or the list ends. It leaves out the streams
// that keep refuses; keep may be nil.
func (s *Service) list(ctx context.Context, r *internalpb.IndexRequest, keep func([]byte) bool) ([]*internalpb.IndexEntry, error) {
	return s.finishList(ctx, listRead{request: r}, keep)
}

// listRead is a read of a list of the index. first is its first page, or nil unless that has come with other reads.
type listRead struct {
	request *internalpb.IndexRequest
	first   *internalpb.IndexResponse
}

// finishList is list for a read that may have its first page.
func (s *Service) finishList(ctx context.Context, l listRead, keep func([]byte) bool) (entries []*internalpb.IndexEntry, err error) {
	for r, page := l.request, l.first; ; page = nil {
		if page == nil {
			if page, err = send[*internalpb.IndexResponse](ctx, s, r); err != nil {
				return nil, err
			}
		}
		entries = slices.Grow(entries, len(page.Entries))
		for _, e := range page.Entries {
			if keep == nil || keep(e.Stream) {
				entries = append(entries, e)
			}
		}
		if len(page.Next) == 0 || r.Limit != 0 && len(entries) >= int(r.Limit) {
			return entries, nil
		}
		r = gproto.CloneOf(r)
		r.From = bytes.Clone(page.Next)
	}
}

// Edit replaces or redacts a record of a stream with members. Without r.User, it checks neither membership nor sender. A
// replacement needs a request id.
func (s *Service) Edit(ctx context.Context, r *vipkvpb.AmendRequest) (*vipkvpb.AmendResponse, error) {
	p, err := mvcc.NewEditPlan(s.Tenant, r)
	if err == nil {
		err = s.Router.Run(ctx, p, route.AllowAll)
	}
	if err == nil && p.Response() == nil {
		err = status.Errorf(codes.NotFound, "there is no record %d", r.Seq)
	}
	return p.Response(), err
}

// loadKeysMax is the number of keys that one command of LoadIndex writes at most.
const loadKeysMax = 2048

// loadRangesMax is the number of ranges that one call of LoadIndex writes at a time.
const loadRangesMax = 16

// LoadIndex writes keys of the index (mvcc.IndexOfLoad) into a tenant that is being restored. It can be repeated.
func (s *Service) LoadIndex(ctx context.Context, entries [][]byte) error {
	key := func(entry []byte) []byte { return keys.Index(s.Tenant, entry) }
	parts, err := coordinator.DivideByRange(ctx, s.Router, entries, key)
	if err != nil {
		return err
	}
	write := func(part [][]byte) error {
		for chunk := range slices.Chunk(part, loadKeysMax) {
			if _, err := send[*internalpb.Empty](ctx, s, &internalpb.LoadIndexRequest{Keys: chunk}); err != nil {
				return err
			}
		}
		return nil
	}
	for some := range slices.Chunk(parts, loadRangesMax) {
		errs, work := make([]error, len(some)), make([]func(), len(some))
		for i, part := range some {
			work[i] = func() { errs[i] = coordinator.PerRange(ctx, s.Router, part, key, write) } // the range may split
		}
		wait.All(wait.Real{}, work...)
		if err := cmp.Or(errs...); err != nil {
			return err
		}
	}
	return nil
}
