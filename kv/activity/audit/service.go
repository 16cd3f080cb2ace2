package audit

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

const manifestAct = "Manifest"

// Service implements vipkvpb.AuditServer.
type Service struct {
	vipkvpb.UnimplementedAuditServer
	Log     *Log
	Streams Streams
}

// GetAuditManifest implements vipkvpb.AuditServer.
func (s *Service) GetAuditManifest(ctx context.Context, _ *vipkvpb.GetAuditManifestRequest) (*vipkvpb.AuditManifest, error) {
	l := s.Log
	newest := l.catchUp()
	// Best effort: a caller expects to see what it has just done.
	_ = l.await(ctx, time.Second, func() bool { return idOf(l.mu.copied).compare(newest) >= 0 })
	m := Record{Time: l.cfg.Now(), Node: uint64(l.cfg.Node), Act: manifestAct}
	for req, more := (&vipkvpb.ListRequest{Prefix: []byte(streamPrefix)}), true; more; {
		page, err := s.Streams.List(ctx, req)
		if err != nil {
			return nil, err
		}
		for _, named := range page.Streams {
			req.After = named.Stream
			e, err := s.extent(ctx, named.Stream)
			if err != nil {
				return nil, err
			}
			if e.To != 0 {
				m.Extents = append(m.Extents, e)
			}
		}
		more = page.More
	}
	line, _ := l.cfg.Key.seal(m)
	return &vipkvpb.AuditManifest{Line: line}, nil
}

func (s *Service) extent(ctx context.Context, stream []byte) (e Extent, err error) {
	if e.Node, err = strconv.ParseUint(strings.TrimPrefix(string(stream), streamPrefix), 10, 64); err != nil {
		return e, fmt.Errorf("the name of stream %q: %w", stream, err)
	}
	last, err := readCopies(ctx, s.Streams, &vipkvpb.ReadRequest{Stream: stream, Reverse: true, Limit: 1})
	if err != nil || len(last.Records) == 0 {
		return e, err
	}
	first, err := readCopies(ctx, s.Streams, &vipkvpb.ReadRequest{Stream: stream, BeforeSeq: last.Records[0].Seq + 1, Limit: 1})
	if err != nil || len(first.Records) == 0 {
		return e, err
	}
	e.First, e.From = idOf(first.Records[0].Body), first.Records[0].Seq
	e.Last, e.To = idOf(last.Records[0].Body), last.Records[0].Seq
	return e, nil
}

// ReadAudit implements vipkvpb.AuditServer.
func (s *Service) ReadAudit(ctx context.Context, req *vipkvpb.ReadAuditRequest) (*vipkvpb.AuditPage, error) {
	switch {
	case req.Filter == nil:
		return s.page(ctx, req)
	case !req.Reverse:
		return nil, rpcerr.Invalid("filter", "needs reverse")
	}
	return s.search(ctx, req)
}

// page is ReadAudit without a filter.
func (s *Service) page(ctx context.Context, req *vipkvpb.ReadAuditRequest) (*vipkvpb.AuditPage, error) {
	page, err := readCopies(ctx, s.Streams, &vipkvpb.ReadRequest{Stream: streamOf(req.NodeId), AfterSeq: req.After,
		BeforeSeq: req.Before, Reverse: req.Reverse, Limit: batchMax, MaxBytes: fileBytes})
	if err != nil {
		return nil, err
	}
	out := &vipkvpb.AuditPage{More: page.More}
	for _, r := range page.Records {
		out.Lines = append(out.Lines, s.Log.cfg.Key.check(r.Body, r.Seq))
	}
	if req.Reverse {
		return ungroup(out)
	}
	return out, nil
}

// ReadAuditFile implements vipkvpb.AuditServer.
func (s *Service) ReadAuditFile(_ context.Context, req *vipkvpb.ReadAuditFileRequest) (*vipkvpb.AuditPage, error) {
	if node := uint64(s.Log.cfg.Node); req.NodeId != node {
		return nil, status.Errorf(codes.FailedPrecondition, "this is node %d; ask node %d for its files", node, req.NodeId)
	}
	written, copied := s.Log.progress() // before the file is read, which then has at least these records
	page, err := s.Log.cfg.Dir.Page(s.Log.cfg.Key, req.After)
	if err != nil {
		return nil, err
	}
	page.Written, page.Copied = written, copied
	return page, nil
}

// Page returns the lines of the first file whose name is above after.
func (d Dir) Page(key Key, after string) (*vipkvpb.AuditPage, error) {
	names, pruned, err := d.Names()
	i := slices.IndexFunc(names, func(name string) bool { return name > after })
	if err != nil || i < 0 {
		return &vipkvpb.AuditPage{}, err
	}
	lines, err := d.Read(names[i])
	if errors.Is(err, os.ErrNotExist) && pruned { // the node has just removed it
		return d.Page(key, names[i])
	}
	page := &vipkvpb.AuditPage{File: names[i], Pruned: pruned, Oldest: i == 0, More: i < len(names)-1}
	for n, line := range lines {
		page.Lines = append(page.Lines, key.check(line, uint64(n+1)))
	}
	return page, err
}

// CheckAudit implements vipkvpb.AuditServer.
func (s *Service) CheckAudit(_ context.Context, req *vipkvpb.CheckAuditRequest) (*vipkvpb.AuditPage, error) {
	if len(req.Lines) > batchMax {
		return nil, rpcerr.TooLarge("lines", len(req.Lines), batchMax)
	}
	return s.Log.cfg.Key.Check(req.Lines), nil
}

// Check returns the answer of CheckAudit.
func (k Key) Check(lines [][]byte) *vipkvpb.AuditPage {
	page := &vipkvpb.AuditPage{}
	for _, line := range lines {
		page.Lines = append(page.Lines, &vipkvpb.AuditLine{Authentic: k.Authentic(line)})
	}
	return page
}

func (k Key) check(line []byte, position uint64) *vipkvpb.AuditLine {
	return &vipkvpb.AuditLine{Line: line, Authentic: k.Authentic(line), Position: position}
}
