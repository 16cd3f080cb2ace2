package audit

import (
	"context"
	"math"
	"slices"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/act"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// This file has a node's side of List.

// searchPagesMax bounds the pages that one call of ReadAudit searches.
const searchPagesMax = 8

// search is ReadAudit with a filter. It returns the matches of the first page that has any.
func (s *Service) search(ctx context.Context, req *vipkvpb.ReadAuditRequest) (out *vipkvpb.AuditPage, err error) {
	f := req.Filter
	out = &vipkvpb.AuditPage{More: true, SearchedTo: req.Before}
	if f.UntilMs != 0 {
		if out.SearchedTo, err = s.seekUntil(ctx, req); err != nil {
			return nil, err
		}
	}
	for pages := 0; pages < searchPagesMax && out.More && len(out.Lines) == 0; pages++ {
		page, err := readCopies(ctx, s.Streams, &vipkvpb.ReadRequest{Stream: streamOf(req.NodeId), AfterSeq: req.After,
			BeforeSeq: out.SearchedTo, Reverse: true, Limit: batchMax, MaxBytes: fileBytes})
		if err != nil {
			return nil, err
		}
		out.More = page.More
		for _, stored := range page.Records {
			l := s.Log.cfg.Key.check(stored.Body, stored.Seq)
			out.SearchedTo = l.Position
			r, err := Parse(l.Line)
			forged := err != nil || !l.Authentic
			early := r.Time.UnixMilli() < f.SinceMs
			if !forged && early && copiedMs(stored) < f.SinceMs {
				out.More = false
				break
			}
			if r.Of != 0 && slices.Contains(f.Outcomes, act.Started) { // the caller must learn that the call has ended
				r.Outcome = act.Started
			}
			if forged || !early && !isLate(f, r) && matches(f, r) {
				out.Lines = append(out.Lines, l)
			}
		}
	}
	return out, nil
}

// seekUntil lowers req.Before to the first position after the filter's last millisecond, by a binary search.
func (s *Service) seekUntil(ctx context.Context, req *vipkvpb.ReadAuditRequest) (uint64, error) {
	low, high := req.After, req.Before // the records up to low are early enough, and those from high on are too late
	if high == 0 {
		high = math.MaxUint64
	}
	for probe := high - 1; low < probe; probe = low + (high-low)/2 { // on later pages, the first probe ends the search
		page, err := readCopies(ctx, s.Streams, &vipkvpb.ReadRequest{Stream: streamOf(req.NodeId), AfterSeq: low,
			BeforeSeq: probe + 1, Reverse: true, Limit: 1})
		if err != nil {
			return 0, err
		}
		if len(page.Records) > 0 && s.provesLate(page.Records[0], req.Filter) {
			high = page.Records[0].Seq
		} else {
			low = probe
		}
	}
	return high, nil
}

// copiedMs returns the cluster's time at which a record was copied. A node's clock may have been wrong for a while, so a record's
// own time does not prove that its neighbours are too early or too late. Both times must agree on that.
func copiedMs(stored *vipkvpb.Record) int64 { return proto.Timestamp(stored.Version).Physical() }

func (s *Service) provesLate(stored *vipkvpb.Record, f *vipkvpb.AuditFilter) bool {
	r, err := Parse(stored.Body)
	return err == nil && s.Log.cfg.Key.Authentic(stored.Body) && isLate(f, r) && copiedMs(stored) > f.UntilMs
}

func isLate(f *vipkvpb.AuditFilter, r Record) bool {
	return f.UntilMs != 0 && r.Time.UnixMilli() > f.UntilMs
}

// matches checks all of a filter but its times.
func matches(f *vipkvpb.AuditFilter, r Record) bool {
	return (len(f.Kinds) == 0 || slices.Contains(f.Kinds, string(r.Kind))) &&
		(len(f.Outcomes) == 0 || slices.Contains(f.Outcomes, r.Outcome)) &&
		(f.Credential == "" || f.Credential == r.Credential) &&
		(f.Tenant == "" || concerns(f, r))
}

func concerns(f *vipkvpb.AuditFilter, r Record) bool {
	if len(r.Tenants) > 0 {
		return slices.Contains(r.Tenants, f.Tenant) ||
			slices.ContainsFunc(f.TenantIds, func(id uint32) bool { return slices.Contains(r.Tenants, TenantLabel("", id)) })
	}
	return f.Tenant == r.Tenant || f.Tenant == r.Details["origin.tenant"] || f.Tenant == r.Details["by"] ||
		slices.Contains(f.TenantIds, r.TenantID) || slices.Contains(f.Domains, r.Tenant)
}
