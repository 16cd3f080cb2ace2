package live

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/vipkv/vipkv/chaos/judge"
	"github.com/vipkv/vipkv/chaos/observe"
	"github.com/vipkv/vipkv/chaos/report"
	"github.com/vipkv/vipkv/chaos/workload"
	"github.com/vipkv/vipkv/chaos/workload/load"
	"github.com/vipkv/vipkv/kv/client"
)

// SessionConfig configures a Session.
type SessionConfig struct {
	// Name is the name of the report and of the main tenant. The names of further tenants begin with it. Required.
	Name string
	// Tenant returns a client of a tenant, and creates the tenant if necessary. Required.
	Tenant func(ctx context.Context, name string) (*client.Client, error)
	// Workloads names the workloads to run; if it is empty, all workloads run. Options configures them.
	Workloads []string
	Options   workload.Options
	// Load configures the clients. Set only Pace or Rate, and Seed; StartSession fills in the other fields.
	Load load.Config
	// Timeout limits each call of Await, and the final reads. Required.
	Timeout time.Duration
	// MinOK is the minimum number of successful operations for the run to pass.
	MinOK int
	// Audit makes Finish compare all stored versions with the history. The session must then end before the cluster
	// garbage-collects any version that the workloads wrote.
	Audit bool
}

// Session runs workloads on a cluster of real nodes and judges their history. The caller injects faults between
// StartSession and Finish. Run uses a Session, and so do the scenarios of packages bubble, proc, machine and soak.
type Session struct {
	*load.Load
	// Report is completed by Finish. Until then the caller may add faults, facts and problems.
	Report *report.Run

	cfg SessionConfig
}

// StartSession opens the tenants of the workloads and starts their clients, which run until Finish or Stop.
func StartSession(ctx context.Context, cfg SessionConfig) (s *Session, err error) {
	if cfg.Load.Workloads, err = workload.NewAll(cfg.Workloads, cfg.Options); err != nil {
		return nil, err
	}
	stores := map[string]workload.Store{}
	for _, w := range cfg.Load.Workloads {
		for _, t := range workload.Tenants(w) {
			if stores[t] != nil {
				continue
			}
			if stores[t], err = cfg.Tenant(ctx, strings.TrimSuffix(cfg.Name+"-"+t, "-")); err != nil {
				return nil, err
			}
		}
	}
	cfg.Load.Stores = stores
	s = &Session{cfg: cfg, Report: &report.Run{Name: cfg.Name, Began: time.Now().UTC()}}
	s.Load, err = load.Start(ctx, cfg.Load)
	return s, err
}

// Await waits until enough operations have succeeded since from, a time returned by Now. It needs minOK successful
// operations of any kind, and minWrites acknowledged writes.
func (s *Session) Await(ctx context.Context, from int64, minOK, minWrites int) error {
	enough := func() bool { return s.Since(from).OK >= minOK && s.Since(from).Writes >= minWrites }
	if !observe.Poll(ctx, s.cfg.Timeout, enough) {
		return fmt.Errorf("timed out waiting for %d successful operations and %d writes: %v",
			minOK, minWrites, s.Since(from))
	}
	return nil
}

// Finish stops the clients, reads everything back, judges the history, and returns s.Report. All faults must be over.
func (s *Session) Finish(ctx context.Context) *report.Run {
	s.Stop()
	ctx, cancel := context.WithTimeout(ctx, s.cfg.Timeout)
	defer cancel()
	err := s.Final(ctx)
	r, o := s.Report, judge.Options{MinOK: s.cfg.MinOK}
	r.Ops, r.Ended = s.Ops(), time.Now().UTC()
	if err == nil && s.cfg.Audit {
		o.Dump, err = judge.ReadDump(ctx, s.cfg.Load.Stores, r.Ops, s.cfg.Options.Prefix)
	}
	r.AddProblem(err)
	r.AddFact("workloads saw", "%v", s.Since(0))
	r.Verdicts = judge.All(r.Ops, r.Faults, o)
	return r
}
