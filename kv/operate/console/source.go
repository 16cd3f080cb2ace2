package console

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/vipkv/vipkv/kv/activity/keymap"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

const (
	// figuresInterval is the time between two points of the nodes' figures.
	figuresInterval = 5 * time.Second
	// listPerTenant is how much longer each tenant makes the list of all tenants last, so that reading it costs the
	// nodes the same with any number of them.
	listPerTenant = 5 * time.Millisecond
	// rowsMax is the most ranges, events and slow operations that a page lists.
	rowsMax = 500
)

// source reads the cluster for the pages. The values that its methods return are shared, and must not be changed.
type source struct {
	cfg   Config
	admin *client.Admin
	cache cache
}

func newSource(cfg Config) *source {
	return &source{cfg: cfg, admin: cfg.Client.Admin(), cache: cache{entries: map[string]*entry{}}}
}

// figures returns the figures of all nodes, or those of a tenant if it is not 0.
func (s *source) figures(ctx context.Context, window time.Duration, tenant uint32) (*vipkvpb.GetFiguresResponse, error) {
	return fetch(ctx, &s.cache, fmt.Sprint("figures ", window, tenant), every(max(figuresInterval, window/360),
		func(ctx context.Context) (*vipkvpb.GetFiguresResponse, error) {
			return s.admin.Figures(ctx, &vipkvpb.GetFiguresRequest{WindowMs: window.Milliseconds(), ByNode: tenant == 0,
				TenantId: tenant})
		}))
}

func (s *source) tenantFigures(ctx context.Context) (*vipkvpb.ListTenantFiguresResponse, error) {
	return fetch(ctx, &s.cache, "tenant figures", every(figuresInterval,
		func(ctx context.Context) (*vipkvpb.ListTenantFiguresResponse, error) {
			return s.admin.TenantFigures(ctx, &vipkvpb.ListTenantFiguresRequest{Limit: 1000})
		}))
}

func (s *source) slowCalls(ctx context.Context) (*vipkvpb.ListSlowCallsResponse, error) {
	return fetch(ctx, &s.cache, "slow", every(figuresInterval, func(ctx context.Context) (*vipkvpb.ListSlowCallsResponse, error) {
		return s.admin.SlowCalls(ctx, &vipkvpb.ListSlowCallsRequest{Limit: rowsMax})
	}))
}

func (s *source) topRanges(ctx context.Context) (*vipkvpb.TopRangesResponse, error) {
	return fetch(ctx, &s.cache, "top ranges", every(figuresInterval, func(ctx context.Context) (*vipkvpb.TopRangesResponse, error) {
		return s.admin.TopRanges(ctx, rowsMax)
	}))
}

func (s *source) operators(ctx context.Context) ([]*vipkvpb.Operator, error) {
	return fetch(ctx, &s.cache, "operators", every(pollInterval, func(ctx context.Context) ([]*vipkvpb.Operator, error) {
		return s.admin.ListOperators(ctx, 0)
	}))
}

func (s *source) pools(ctx context.Context) ([]*vipkvpb.PoolCapacity, error) {
	return fetch(ctx, &s.cache, "pools", every(figuresInterval, s.admin.Capacity))
}

func (s *source) backups(ctx context.Context) (*vipkvpb.ListBackupsResponse, error) {
	return fetch(ctx, &s.cache, "backups", every(figuresInterval, s.admin.ListBackups))
}

func (s *source) settings(ctx context.Context) (*vipkvpb.Settings, error) {
	return fetch(ctx, &s.cache, "settings", every(figuresInterval, s.admin.ListSettings))
}

func (s *source) topTenants(ctx context.Context) ([]*vipkvpb.TenantUse, error) {
	return fetch(ctx, &s.cache, "top tenants", every(pollInterval, func(ctx context.Context) ([]*vipkvpb.TenantUse, error) {
		return s.admin.TopTenants(ctx, 100)
	}))
}

// events returns the newest events, the newest first. It reads only those that it does not have yet.
func (s *source) events(ctx context.Context, limit int) ([]*vipkvpb.ClusterEvent, error) {
	return fetch(ctx, &s.cache, fmt.Sprint("events ", limit),
		func(ctx context.Context, known []*vipkvpb.ClusterEvent) ([]*vipkvpb.ClusterEvent, time.Duration, error) {
			req := &vipkvpb.ListEventsRequest{Reverse: true, Limit: uint32(limit)}
			if len(known) > 0 {
				req.AfterSeq = known[0].Seq
			}
			page, err := s.admin.ListEvents(ctx, req)
			all := slices.Concat(page.GetEvents(), known)
			return all[:min(len(all), limit)], pollInterval, err
		})
}

// keyMap returns the columns of a scale. It reads only the newest one that it has, which may have changed, and later ones.
func (s *source) keyMap(ctx context.Context, scale keymap.Scale) (*vipkvpb.KeyMapResponse, error) {
	return fetch(ctx, &s.cache, fmt.Sprint("key map ", scale.Step),
		func(ctx context.Context, known *vipkvpb.KeyMapResponse) (*vipkvpb.KeyMapResponse, time.Duration, error) {
			req, old := &vipkvpb.KeyMapRequest{StepMs: scale.Step.Milliseconds()}, known.GetColumns()
			if n := len(old); n > 0 {
				req.FromMs, old = old[n-1].StartMs, old[:n-1]
			}
			resp, err := s.admin.KeyMap(ctx, req)
			if err == nil {
				resp.Columns = slices.DeleteFunc(slices.Concat(old, resp.Columns),
					func(c *vipkvpb.KeyMapColumn) bool { return c.StartMs < resp.NowMs-scale.Keep.Milliseconds() })
			}
			return resp, pollInterval, err
		})
}

// tenantList is all tenants.
type tenantList struct {
	all    []*vipkvpb.TenantUse
	names  names
	states map[uint32]string // of those that are not active
}

func (s *source) tenants(ctx context.Context) (tenantList, error) {
	return fetch(ctx, &s.cache, "tenants", func(ctx context.Context, _ tenantList) (tenantList, time.Duration, error) {
		list := tenantList{names: names{}, states: map[uint32]string{}}
		for req := (&vipkvpb.ListTenantUseRequest{Limit: 2500}); ; {
			page, err := s.admin.ListTenantUse(ctx, req)
			if err != nil {
				return list, pollInterval, err
			}
			for _, t := range page.Tenants {
				list.all, list.names[t.TenantId], req.AfterId = append(list.all, t), t.Tenant, t.TenantId
			}
			for id, phase := range page.Phases {
				list.states[id] = proto.Word(phase)
			}
			if !page.More {
				return list, pollInterval + time.Duration(len(list.all))*listPerTenant, nil
			}
		}
	})
}

// names returns the tenants' names, as far as they are known.
func (s *source) names(ctx context.Context) names {
	list, _ := s.tenants(ctx) // without a name, a page shows the tenant's id
	return list.names
}
