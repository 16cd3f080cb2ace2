package placement

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/placement/schedule"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/event"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/problem"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

const (
	policyPrefix = "policy/"
	poolsKey     = "pools"

	policiesMax   = 10_000 // tenants with a policy
	labelsMax     = 8      // in each of a policy's two sets
	labelBytesMax = 128    // of a key or a value
	// sweepEveryFlushes is how often Flush checks whether the tenant of one policy still exists.
	sweepEveryFlushes = 25
)

func policyKey(t proto.TenantID) string { return fmt.Sprintf("%s%010d", policyPrefix, t) }

// policies holds the saved policies and pools of an activation. Changing them takes both Driver.mu and the save token.
type policies struct {
	records map[proto.TenantID]*internalpb.PolicyRecord
	sorted  []*schedule.Policy      // by tenant; replaced, never changed in place
	pools   *internalpb.PoolsRecord // nil until the gate is open and the record is saved
	// exclusive caches the results of exclusivePool until a policy changes. It is guarded by Driver.mu alone.
	exclusive map[string]*internalpb.ExclusivePool

	// Guarded by the save token alone.
	inDoubt map[proto.TenantID]bool // the last save of the tenant's record has failed, and may still take effect
	flushes int
}

func (d *Driver) loadPolicies(ctx context.Context, a *activation) error {
	a.policies.records, a.policies.inDoubt = map[proto.TenantID]*internalpb.PolicyRecord{}, map[proto.TenantID]bool{}
	if a.gates().Current() < version.Placement {
		return nil
	}
	kvs, err := d.state.Load(ctx, a.term, policyPrefix)
	if err != nil {
		return fmt.Errorf("load policies: %w", err)
	}
	for _, kv := range kvs {
		rec := &internalpb.PolicyRecord{}
		if err := gproto.Unmarshal(kv.Value, rec); err != nil {
			return fmt.Errorf("load policies: record %q: %w", kv.Key, err)
		}
		a.policies.put(rec)
	}
	if kvs, err = d.state.Load(ctx, a.term, poolsKey); err == nil && len(kvs) > 0 {
		a.policies.pools = &internalpb.PoolsRecord{}
		err = gproto.Unmarshal(kvs[0].Value, a.policies.pools)
	}
	if err != nil {
		return fmt.Errorf("load the record %q: %w", poolsKey, err)
	}
	return nil
}

func (a *activation) gates() version.Source { return version.Fixed(version.Of(a.version.Version)) }

// find returns the position of a tenant's policy in p.sorted, or where it belongs.
func (p *policies) find(t proto.TenantID) (int, bool) {
	return slices.BinarySearchFunc(p.sorted, t, func(x *schedule.Policy, t proto.TenantID) int {
		return cmp.Compare(x.Tenant, t)
	})
}

// put adopts a record. One without a policy deletes the tenant's.
func (p *policies) put(rec *internalpb.PolicyRecord) {
	t := proto.TenantID(rec.Tenant)
	p.exclusive = nil
	i, found := p.find(t)
	if found {
		p.sorted = slices.Concat(p.sorted[:i], p.sorted[i+1:])
		delete(p.records, t)
	}
	if policy := rec.Policy; policy != nil {
		p.records[t] = rec
		p.sorted = slices.Insert(slices.Clip(p.sorted), i, &schedule.Policy{
			Tenant: t, Replicas: int(policy.Replicas), Require: policy.Require, Leaders: policy.Leaders})
	}
}

// poolOf returns the pool for which a node with these labels is reserved, or "". A value that nodes had before the
// cluster knew pools reserves nothing, because the other tenants may depend on these nodes.
func (p *policies) poolOf(labels map[string]string) string {
	if pool := labels[schedule.PoolLabel]; p.pools != nil && !slices.Contains(p.pools.Shared, pool) {
		return pool
	}
	return ""
}

// poolsRecord returns the record of a cluster that begins to know pools with these nodes.
func poolsRecord(nodes ...*internalpb.NodeInfo) *internalpb.PoolsRecord {
	shared := map[string]bool{}
	for _, n := range nodes {
		shared[n.GetLocality()[schedule.PoolLabel]] = true
	}
	delete(shared, "")
	return &internalpb.PoolsRecord{Shared: slices.Sorted(maps.Keys(shared))}
}

// checkPolicy returns the policy with its defaults, or an InvalidArgument error.
func checkPolicy(p *vipkvpb.PlacementPolicy) (*vipkvpb.PlacementPolicy, error) {
	p = &vipkvpb.PlacementPolicy{Replicas: cmp.Or(p.Replicas, 3), Require: p.Require, Leaders: p.Leaders, Exclusive: p.Exclusive}
	if p.Replicas != 3 && p.Replicas != 5 {
		return nil, rpcerr.Invalid("replicas", fmt.Sprintf("is %d, and must be 3 or 5", p.Replicas))
	}
	if err := cmp.Or(checkLabels("require", p.Require), checkLabels("leaders", p.Leaders)); err != nil {
		return nil, err
	}
	for _, key := range slices.Sorted(maps.Keys(p.Leaders)) {
		if required, ok := p.Require[key]; ok && required != p.Leaders[key] {
			return nil, rpcerr.Invalid("leaders", fmt.Sprintf("asks for %s=%s, but all replicas need %[1]s=%[3]s",
				key, p.Leaders[key], required))
		}
	}
	return p, nil
}

func checkLabels(field string, labels map[string]string) error {
	if len(labels) > labelsMax {
		return rpcerr.Invalid(field, fmt.Sprintf("has %d labels, and the limit is %d", len(labels), labelsMax))
	}
	for key, value := range labels {
		for _, text := range []string{key, value} {
			if text == "" || len(text) > labelBytesMax || !utf8.ValidString(text) ||
				strings.ContainsFunc(text, func(r rune) bool { return !unicode.IsPrint(r) }) {
				return rpcerr.Invalid(field, fmt.Sprintf(
					"needs 1 to %d bytes of printable text in each key and value, such as zone=a", labelBytesMax))
			}
		}
	}
	return nil
}

// PlaceTenant saves a tenant's policy, or deletes it if rec has none. The next ticks move the ranges. A policy is
// accepted even if the cluster cannot meet it now. That of the system tenant applies to the system range.
//
// It fails with InvalidArgument, with a *version.ClosedError, with NotLeader, and with FailedPrecondition if too few nodes
// have the labels that the system range is to require. After an error from State, the change may still take effect.
func (d *Driver) PlaceTenant(ctx context.Context, rec *internalpb.PolicyRecord) (err error) {
	t := proto.TenantID(rec.Tenant)
	gate, action := version.Placement, "placing a tenant"
	switch {
	case t >= keys.InternalTenant:
		return rpcerr.Invalid("tenant", "the cluster's internal tenant has no policy")
	case t == proto.SystemTenant && len(rec.Policy.GetRequire()) > 0:
		gate, action = version.Guarantees, "requiring labels for the system range"
	case rec.Policy.GetExclusive():
		gate, action = version.Guarantees, "an exclusive pool"
	case t == proto.SystemTenant:
		gate, action = version.Push, "placing the system range" // an older driver would try to split it
	}
	if rec = gproto.CloneOf(rec); rec.Policy != nil {
		if rec.Policy, err = checkPolicy(rec.Policy); err != nil {
			return err
		}
	}
	if err := d.acquireSaveToken(ctx); err != nil {
		return err
	}
	defer d.releaseSaveToken()
	d.mu.Lock()
	a := d.mu.act
	d.mu.Unlock()
	if a == nil {
		return notLeader()
	}
	if err := a.gates().Require(gate, action); err != nil {
		return err
	}
	if rec.Policy != nil && a.policies.records[t] == nil && len(a.policies.records) >= policiesMax {
		return rpcerr.Invalid("tenant", fmt.Sprintf("%d tenants have a policy, which is the limit", policiesMax))
	}
	if err := d.savePools(ctx, a); err != nil {
		return err
	}
	if rec.Policy.GetExclusive() && a.policies.poolOf(rec.Policy.Require) == "" {
		return rpcerr.Invalid("exclusive", "needs a pool of dedicated nodes among the required labels, such as pool=vip")
	}
	if t == proto.SystemTenant {
		if err := d.checkSystemLabels(a, rec.Policy); err != nil {
			return err
		}
	}
	return d.savePolicy(ctx, a, rec)
}

// savePolicy saves a record and adopts it. The caller holds the save token.
func (d *Driver) savePolicy(ctx context.Context, a *activation, rec *internalpb.PolicyRecord) (err error) {
	t := proto.TenantID(rec.Tenant)
	if rec.Policy != nil {
		err = d.saveRecord(ctx, a, policyKey(t), rec)
	} else {
		err = d.state.Save(ctx, a.term, nil, [][]byte{[]byte(policyKey(t))})
	}
	if err != nil {
		a.policies.inDoubt[t] = true
		return fmt.Errorf("save the policy of tenant %d: %w", t, err)
	}
	delete(a.policies.inDoubt, t)
	d.mu.Lock()
	defer d.mu.Unlock()
	about := event.Event{Kind: event.Tenant, Tenant: rec.GetName()}
	switch old, p := a.policies.records[t], rec.Policy; {
	case gproto.Equal(old.GetPolicy(), p):
		return nil
	case p == nil:
		d.cfg.Events.Emit(about, "%s has no placement policy any more", subjectOf(old))
	default:
		exclusive := ""
		if p.Exclusive {
			exclusive = ", exclusive"
		}
		d.cfg.Events.Emit(about, "%s is placed with %d replicas, required labels [%s], leaders [%s]%s",
			subjectOf(rec), p.Replicas, schedule.Labels(p.Require), schedule.Labels(p.Leaders), exclusive)
	}
	a.policies.put(rec)
	a.needsPlan = true
	return nil
}

// subjectOf names what a policy applies to.
func subjectOf(rec *internalpb.PolicyRecord) string {
	if proto.TenantID(rec.Tenant) == proto.SystemTenant {
		return "the system range"
	}
	return "tenant " + rec.Name
}

// savePools saves the record of the pools once its gate is open. The caller holds the save token.
func (d *Driver) savePools(ctx context.Context, a *activation) error {
	if a.policies.pools != nil || !a.gates().Open(version.Placement) {
		return nil
	}
	d.mu.Lock()
	rec := poolsRecord(a.infos...)
	d.mu.Unlock()
	if err := d.saveRecord(ctx, a, poolsKey, rec); err != nil {
		return err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	a.policies.pools, a.needsPlan = rec, true
	return nil
}

// flushPolicies is the part of Flush for policies. It overwrites a save that is in doubt with the policy that this
// driver follows, reads the reservations, and deletes the policies of tenants that no longer exist.
func (d *Driver) flushPolicies(ctx context.Context, a *activation) error {
	p := &a.policies
	err := d.savePools(ctx, a)
	for _, t := range slices.Sorted(maps.Keys(p.inDoubt)) {
		err = errors.Join(err, d.savePolicy(ctx, a, cmp.Or(p.records[t], &internalpb.PolicyRecord{Tenant: uint32(t)})))
	}
	if p.flushes%reservationsEveryFlushes == 0 {
		err = errors.Join(err, d.loadReservations(ctx, a))
	}
	if p.flushes++; err != nil || d.cfg.TenantKey == nil || len(p.sorted) == 0 || p.flushes%sweepEveryFlushes != 0 {
		return err
	}
	t := p.sorted[p.flushes/sweepEveryFlushes%len(p.sorted)].Tenant
	if t == proto.SystemTenant { // it has no record, and never ends
		return nil
	}
	kvs, err := d.state.Load(ctx, a.term, d.cfg.TenantKey(t))
	if err != nil || len(kvs) > 0 {
		return err
	}
	return d.savePolicy(ctx, a, &internalpb.PolicyRecord{Tenant: uint32(t)})
}

// PlacementOf compares a tenant's ranges with its policy. It fails with NotLeader.
func (d *Driver) PlacementOf(t proto.TenantID) (*internalpb.PlacementOfResponse, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	a := d.mu.act
	if a == nil {
		return nil, notLeader()
	}
	policy, stores := &schedule.Policy{Replicas: d.cfg.Schedule.Replicas}, a.plannerInput(nil).Stores
	if i, ok := a.policies.find(t); ok {
		policy = a.policies.sorted[i]
	}
	out := &vipkvpb.TenantPlacement{Policy: a.policies.records[t].GetPolicy(), Missing: policy.Shortages(stores)}
	out.SharedPool = slices.Contains(a.policies.pools.GetShared(), policy.Require[schedule.PoolLabel])
	resp, admitted := &internalpb.PlacementOfResponse{Placement: out}, map[uint64]*schedule.Store{}
	for i, s := range stores {
		if policy.Admits(&s) {
			admitted[uint64(s.ID)] = &stores[i]
		} else {
			resp.Excluded = append(resp.Excluded, uint64(s.ID))
		}
	}
	next, end := keys.TenantSpan(t)
	nodes := map[uint64]bool{}
	a.ranges.ascendFrom(next, func(r *schedule.Range) bool {
		if bytes.Compare(r.Desc.GetStart(), end) >= 0 {
			return false
		}
		if bytes.Compare(r.Desc.GetStart(), next) > 0 {
			out.Ranges++ // one that has not reported since a split
		}
		out.Ranges++
		if placed(r, policy, admitted) {
			out.RangesPlaced++
		} else if out.Note == "" && a.planner.Explain(r) != "" {
			out.Note = fmt.Sprintf("range %d: %s", r.ID(), a.planner.Explain(r))
		}
		for _, rep := range r.Desc.GetReplicas() {
			if m := a.member(proto.StoreID(rep.GetStoreId())); m != nil {
				nodes[uint64(m.node())] = true
			}
		}
		resp.Changes += r.Desc.GetEpoch().GetConf()
		next = r.Desc.GetEnd()
		return len(next) > 0
	})
	if len(next) > 0 && bytes.Compare(next, end) < 0 {
		out.Ranges++
	}
	out.Nodes, out.DependsOn = slices.Sorted(maps.Keys(nodes)), a.dependencies(t)
	return resp, nil
}

// placed reports whether a range is as a policy asks. admitted holds the stores that the policy admits.
func placed(r *schedule.Range, p *schedule.Policy, admitted map[uint64]*schedule.Store) bool {
	for _, rep := range r.Desc.GetReplicas() {
		s := admitted[rep.GetStoreId()]
		if s == nil || s.State == schedule.Lost || rep.GetRole() != internalpb.ReplicaRole_VOTER {
			return false
		}
	}
	start, end := keys.TenantSpan(p.Tenant)
	shared := bytes.Compare(r.Desc.GetStart(), start) < 0 || beforeEnd(end, r.Desc.GetEnd())
	leader := admitted[uint64(r.Leader)]
	return r.Reported && len(r.Desc.GetReplicas()) == p.Replicas && (p.Tenant == 0 || !shared) &&
		leader != nil && p.Leaders.Match(leader.Labels)
}

// policyProblems says which policies the cluster cannot meet, and which nodes cannot be emptied.
func (a *activation) policyProblems(cfg *Config) (problems []*vipkvpb.Problem) {
	add := func(kind problem.Kind, node proto.NodeID, format string, args ...any) {
		problems = append(problems, problem.New(kind, uint64(node), fmt.Sprintf(format, args...)))
	}
	c := a.plannerInput(nil)
	if slices.ContainsFunc(c.Stores, func(s schedule.Store) bool { return s.Pool != "" }) {
		for _, text := range (&schedule.Policy{Replicas: cfg.Schedule.Replicas}).Shortages(c.Stores) {
			add(problem.Policy, 0, "the data without a policy %s", text)
		}
	}
	for _, p := range c.Policies {
		for _, text := range p.Shortages(c.Stores) {
			add(problem.Policy, 0, "%s %s", subjectOf(a.policies.records[p.Tenant]), text)
		}
	}
	for _, s := range c.Stores {
		if !s.Leaving {
			continue
		}
		switch node, text := a.member(s.ID).node(), a.planner.Stranded(c, s.ID); {
		case text == "":
		case len(a.rangesOn(s.ID)) == 0:
			add(problem.NodeStranded, node, "node %d is decommissioned, but %s", node, text)
		default:
			add(problem.NodeStranded, node, "node %d cannot be emptied now: %s", node, text)
		}
	}
	return problems
}
