package console

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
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
	// eventsMax is how many of the newest events the pages choose from, and eventsPage how many one call reads.
	eventsMax, eventsPage = 5000, 1000
	// rangesMax is how many ranges the pages choose from.
	rangesMax = 50_000
)

// source reads the cluster for the pages. The values that its methods return are shared, and must not be changed.
type source struct {
	cfg   Config
	admin *client.Admin
	cache cache
	// The credential of Config.Client is known to be an operator's, or a tenant's, once the cluster has answered.
	isOperator, isTenant atomic.Bool
	ownTenant            atomic.Pointer[string] // the name in the last answer of access
	home                 atomic.Pointer[string] // what dataHome has chosen
}

func newSource(cfg Config) *source {
	s := &source{cfg: cfg, admin: cfg.Client.Admin(), cache: cache{entries: map[string]*entry{}}}
	s.isTenant.Store(cfg.OfTenant)
	return s
}

// figures returns the figures of all nodes, or those of a tenant if it is not 0.
func (s *source) figures(ctx context.Context, window time.Duration, tenant uint32) (*vipkvpb.GetFiguresResponse, error) {
	return fetch(ctx, &s.cache, fmt.Sprint("figures ", window, tenant), every(max(figuresInterval, window/360),
		func(ctx context.Context) (*vipkvpb.GetFiguresResponse, error) {
			return s.admin.Figures(ctx, &vipkvpb.GetFiguresRequest{WindowMs: window.Milliseconds(), ByNode: true, TenantId: tenant})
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
func (s *source) events(ctx context.Context) ([]*vipkvpb.ClusterEvent, error) {
	return fetch(ctx, &s.cache, "events",
		func(ctx context.Context, old []*vipkvpb.ClusterEvent) (all []*vipkvpb.ClusterEvent, _ time.Duration, _ error) {
			req := &vipkvpb.ListEventsRequest{Reverse: true, Limit: eventsPage}
			if len(old) > 0 {
				req.AfterSeq = old[0].Seq
			}
			for more := true; more && len(all) < eventsMax; {
				page, err := s.admin.ListEvents(ctx, req)
				if err != nil {
					return nil, pollInterval, err
				}
				all, more, req.BeforeSeq = append(all, page.Events...), page.More, page.Position
			}
			all = append(all, old...)
			return all[:min(len(all), eventsMax)], pollInterval, nil
		})
}

// ranges returns the first ranges in the order of their keys. Like the list of tenants, a long one lasts longer.
func (s *source) ranges(ctx context.Context) ([]*vipkvpb.RangeInfo, error) {
	return fetch(ctx, &s.cache, "ranges", func(ctx context.Context, _ []*vipkvpb.RangeInfo) (all []*vipkvpb.RangeInfo, _ time.Duration, _ error) {
		for after := []byte(nil); ; {
			page, next, err := s.admin.ListRanges(ctx, after, 5000)
			if all, after = append(all, page...), next; err != nil || len(next) == 0 || len(all) >= rangesMax {
				return all, pollInterval + time.Duration(len(all))*time.Millisecond, err
			}
		}
	})
}

// tenantRecords returns all tenants with their times and key domains.
func (s *source) tenantRecords(ctx context.Context) ([]*vipkvpb.Tenant, error) {
	return fetch(ctx, &s.cache, "tenant records", func(ctx context.Context, _ []*vipkvpb.Tenant) ([]*vipkvpb.Tenant, time.Duration, error) {
		all, err := s.admin.ListTenants(ctx)
		return all, figuresInterval + time.Duration(len(all))*listPerTenant, err
	})
}

// about caches the answer of a call about one tenant.
func about[T any](ctx context.Context, s *source, what, tenant string, call func(context.Context, string) (T, error)) (T, error) {
	return fetch(ctx, &s.cache, what+" of "+tenant, every(figuresInterval, func(ctx context.Context) (T, error) { return call(ctx, tenant) }))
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
	ids    map[string]uint32
	states map[uint32]string // of those that are not active
}

func (s *source) tenants(ctx context.Context) (tenantList, error) {
	return fetch(ctx, &s.cache, "tenants", func(ctx context.Context, _ tenantList) (tenantList, time.Duration, error) {
		list := tenantList{names: names{}, ids: map[string]uint32{}, states: map[uint32]string{}}
		for req := (&vipkvpb.ListTenantUseRequest{Limit: 2500}); ; {
			page, err := s.admin.ListTenantUse(ctx, req)
			if err != nil {
				return list, pollInterval, err
			}
			for _, t := range page.Tenants {
				list.all, list.names[t.TenantId], req.AfterId = append(list.all, t), t.Tenant, t.TenantId
				list.ids[t.Tenant] = t.TenantId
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
