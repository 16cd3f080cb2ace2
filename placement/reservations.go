package placement

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/placement/schedule"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// This file compares the rates that tenants have reserved with the capacity of their nodes. The registry of tenants writes the
// reservations, and the driver only reads them.

// reservationsEveryFlushes is how often Flush reads the reservations, for the metrics and the status.
const reservationsEveryFlushes = 25

// ReadReservations brings the driver's copy of the reservations up to date. It fails with NotLeader, and with the errors of State.
func (d *Driver) ReadReservations(ctx context.Context) error {
	if d.cfg.ReservationsKey == "" {
		return nil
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
	return d.loadReservations(ctx, a)
}

// loadReservations sets a.reserved. If a is active, the caller holds the save token, so no read overwrites a later one.
func (d *Driver) loadReservations(ctx context.Context, a *activation) error {
	if d.cfg.ReservationsKey == "" || !a.gates().Open(version.Guarantees) {
		return nil
	}
	rec := &internalpb.ReservationsRecord{}
	kvs, err := d.state.Load(ctx, a.term, d.cfg.ReservationsKey)
	if err == nil && len(kvs) > 0 {
		err = gproto.Unmarshal(kvs[0].Value, rec)
	}
	if err != nil {
		return fmt.Errorf("load the reservations: %w", err)
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	a.reserved = rec.UnitsPerSecond
	return nil
}

func reservationOf(units uint64, p *vipkvpb.PlacementPolicy) schedule.Reservation {
	return schedule.Reservation{Units: units, Replicas: int(cmp.Or(p.GetReplicas(), 3)), Require: p.GetRequire()}
}

// reservations returns a new map with the reservation of each tenant that has one.
func (a *activation) reservations() map[uint32]schedule.Reservation {
	all := make(map[uint32]schedule.Reservation, len(a.reserved))
	for t, units := range a.reserved {
		all[t] = reservationOf(units, a.policies.records[proto.TenantID(t)].GetPolicy())
	}
	return all
}

// commitments returns the schedule.Commitments of each pool with a reservation, as if the store leaving were decommissioned.
// leaving may be 0.
func (a *activation) commitments(reservations map[uint32]schedule.Reservation, leaving proto.StoreID) map[string][]schedule.Commitment {
	if len(reservations) == 0 {
		return nil
	}
	reserved, stores := map[string][]schedule.Reservation{}, map[string][]schedule.StoreLoad{}
	for _, t := range slices.Sorted(maps.Keys(reservations)) {
		pool := a.policies.poolOf(reservations[t].Require)
		reserved[pool] = append(reserved[pool], reservations[t])
	}
	for _, s := range a.planner.StoreLoads() {
		s.Leaving = s.ID == leaving || a.member(s.ID).rec.GetLeaving() // the planner learns of a decommission only with its next tick
		stores[s.Pool] = append(stores[s.Pool], s)
	}
	byPool := map[string][]schedule.Commitment{}
	for pool := range reserved {
		byPool[pool] = schedule.Commitments(pool, reserved[pool], stores[pool])
	}
	return byPool
}

// CheckReservation fails with FailedPrecondition if a tenant's nodes could not carry their reservations after a change of its
// rate or its policy. A change that asks no more of them always passes. The other errors are Throttled, InvalidArgument
// and those of ReadReservations.
//
// The check reserves nothing, so two concurrent commands can together overbook a pool. The status and an alert report that.
func (d *Driver) CheckReservation(ctx context.Context, req *internalpb.CheckReservationRequest) error {
	if req.Policy != nil {
		if _, err := checkPolicy(req.Policy); err != nil {
			return err
		}
	}
	if err := d.ReadReservations(ctx); err != nil {
		return err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	a := d.mu.act
	if a == nil {
		return notLeader()
	}
	all := a.reservations()
	next := reservationOf(req.UnitsPerSecond, cmp.Or(req.Policy, a.policies.records[proto.TenantID(req.Tenant)].GetPolicy()))
	if old := all[req.Tenant]; next.Units <= old.Units && next.Replicas <= old.Replicas && maps.Equal(next.Require, old.Require) {
		return nil
	}
	if a.awaitsMembers() {
		return rpcerr.Throttled("not all nodes have reported to the placement driver yet", awaitedPause)
	}
	all[req.Tenant] = next
	for _, c := range a.commitments(all, 0)[a.policies.poolOf(next.Require)] {
		switch {
		case !c.Require.Match(next.Require):
		case c.Short():
			return status.Errorf(codes.FailedPrecondition, "%s; add nodes, or reserve less", shortageText(c))
		case !c.Measured:
			return status.Error(codes.FailedPrecondition, "none of the tenant's nodes has reported its capacity; see vipkv status")
		}
	}
	return nil
}

// checkReservationsWithout fails with FailedPrecondition if reservations need a member. A lost one carries none.
func (a *activation) checkReservationsWithout(m *member) error {
	if m.state == schedule.Lost {
		return nil
	}
	for _, c := range a.commitments(a.reservations(), m.store())[a.poolOf(m)] {
		if c.Short() && c.Require.Match(m.rec.GetNode().GetLocality()) {
			return status.Errorf(codes.FailedPrecondition, "node %d cannot leave: %v, and %d would stay; "+
				"add a node first, or lower a reservation", m.node(), c, c.Nodes)
		}
	}
	return nil
}

func shortageText(c schedule.Commitment) string {
	return fmt.Sprintf("%v, and the cluster has %d", c, c.Nodes)
}

// addCommitments enters the commitments of a pool into its figures.
func addCommitments(pool *vipkvpb.PoolCapacity, all []schedule.Commitment) {
	if len(all) == 0 {
		return
	}
	whole := all[0]
	needed := whole.Needed
	for _, c := range all {
		if c.Short() {
			needed = max(needed, whole.Nodes+c.Needed-c.Nodes)
			pool.ReservationShortages = append(pool.ReservationShortages, shortageText(c))
		}
	}
	pool.ReservedUnitsPerSecond, pool.NodesForReservations = whole.Units, uint32(needed)
	pool.NodesNeeded = max(pool.NodesNeeded, pool.NodesForReservations)
}

// reservationShortages returns those of all pools.
func (a *activation) reservationShortages() (texts []string) {
	if len(a.reserved) > 0 {
		for _, pool := range a.capacity().Pools {
			texts = append(texts, pool.ReservationShortages...)
		}
	}
	return texts
}
