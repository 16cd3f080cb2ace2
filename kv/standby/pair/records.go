package pair

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/kv/tenant"
	"github.com/vipkv/vipkv/proto/event"
	"github.com/vipkv/vipkv/proto/rpcerr"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
)

const (
	// An answer of Link.Records ends after recordsMax tenants, or when it has passed recordsBytes.
	recordsMax   = 256
	recordsBytes = 256 << 10
	// setbackPause is the time after which records that were refused are fetched again.
	setbackPause = 5 * time.Second
)

// setback is the reason why one standby lacks its records or its placement. It does not hold up the others.
type setback struct {
	text    string
	stamp   *internalpb.RecordsStamp // of the refused records
	retryAt time.Time
	holds   bool // the standby may lack revocations or keys, so its rows wait (I3)
}

var errTooManyCredentials = errors.New("revoke some, and use tokens for users")

func barriersKey(t uint32) string { return fmt.Sprintf("%s%010d", mvcc.BarriersPrefix, t) }

// stamps returns a function that identifies the records that this cluster has of a tenant. It may return nil for a standby.
func (s *Service) stamps(ctx context.Context) (func(*record) *internalpb.RecordsStamp, error) {
	span := tenant.PrefixSpan(mvcc.BarriersPrefix)
	span.KeysOnly = true
	marks, err1 := s.cfg.Registry.Marks(ctx)
	items, err2 := s.cfg.KV.ScanSpan(ctx, span)
	started, err3 := s.cfg.Registry.Starts(ctx) // the copied records include them
	barriers := make(map[string]uint64, len(items))
	for _, item := range items {
		barriers[item.Key] = item.Version
	}
	return func(p *record) *internalpb.RecordsStamp {
		if isSource(p) {
			return &internalpb.RecordsStamp{Records: marks[p.Tenant].Version, Barriers: barriers[barriersKey(p.Tenant)], Start: started.Last().GetId()}
		}
		return marks[p.Tenant].GetStamp()
	}, cmp.Or(err1, err2, err3)
}

// readRecords returns the records of the first few of some primaries.
func (s *Service) readRecords(ctx context.Context, pairs []*record) (*internalpb.CopiedRecordsList, error) {
	now, err1 := s.cfg.Now(ctx)
	stampOf, err2 := s.stamps(ctx)
	out := new(internalpb.CopiedRecordsList)
	if err := cmp.Or(err1, err2); err != nil {
		return nil, err
	}
	for chunk := range slices.Chunk(pairs[:min(len(pairs), recordsMax)], parallelMax/2) {
		read := make([]*internalpb.CopiedRecords, len(chunk))
		err := forEach(chunk, func(i int, p *record) error {
			barriers, _, found, err1 := s.cfg.KV.Get(ctx, barriersKey(p.Tenant))
			c, err2 := s.cfg.Registry.RecordsFor(ctx, idOf(p))
			if err := cmp.Or(err1, err2); err != nil {
				return err
			}
			if read[i], c.Mark = c, (&internalpb.CopyMark{At: uint64(now), Stamp: stampOf(p)}); !found {
				return nil
			}
			c.Barriers = new(internalpb.BarriersRecord)
			return gproto.Unmarshal(barriers, c.Barriers)
		})
		if out.Tenants = append(out.Tenants, read...); err != nil || gproto.Size(out) > recordsBytes {
			return out, err
		}
	}
	return out, nil
}

// copyRecords creates the missing standbys, and gives all standbys their primaries' records and labels. before has this
// cluster's records from before the sighting.
func (r *runner) copyRecords(ctx context.Context, before []*record, seen *sighting) (map[uint64]setback, error) {
	setbacks := map[uint64]setback{}
	if err := r.createStandbys(ctx, byDomain(before), seen, setbacks); err != nil {
		return nil, err
	}
	standbys, err := r.pairs(ctx, func(p *record) bool { return (follows(p) || p.Step == placing) && feeds(seen.pairOf(p), p) })
	if err != nil || len(standbys) == 0 {
		return setbacks, err
	}
	stampOf, err := r.stamps(ctx)
	due := filter(standbys, func(p *record) bool {
		stamp := seen.states[p.Domain].Stamp
		if s := seen.setbacks[p.Domain]; gproto.Equal(s.stamp, stamp) && time.Now().Before(s.retryAt) {
			setbacks[p.Domain] = s
			return false
		}
		return !gproto.Equal(stampOf(p), stamp) && (!isNext(p) || p.Whole)
	})
	for len(due) > 0 && err == nil {
		due, err = r.fetchRecords(ctx, due, setbacks)
	}
	if err != nil {
		return nil, err
	}
	return setbacks, r.place(ctx, standbys, seen, setbacks)
}

// feeds reports whether a record of the peer is the source of a standby.
func feeds(theirs, own *record) bool {
	return isSource(theirs) && theirs.Journal == own.Journal && theirs.Generation >= own.Generation
}

func (r *runner) createStandbys(ctx context.Context, own map[uint64]*record, seen *sighting, setbacks map[uint64]setback) error {
	var missing []*record
	kept := byDomain(filter(r.cfg.Fences.Pairs(), isKept))
	for domain, st := range seen.states {
		if p, q := own[domain], st.Pair; journals(q) && (p == nil || (p.Step == removed || isKept(p)) && p.Journal != q.Journal) {
			missing = append(missing, &record{Name: q.Name, Domain: domain, ClusterId: r.cluster, PeerId: q.ClusterId, PeerTenant: q.Tenant,
				Role: standby, Step: placing, Generation: q.Generation, Journal: q.Journal, Origin: q.Origin, Overridden: q.Overridden,
				Replaces: kept[domain].GetTenant()})
		}
	}
	if len(missing) == 0 {
		return nil
	}
	missing, err := r.spareKept(ctx, missing)
	if err != nil {
		return err
	}
	slices.SortFunc(missing, func(a, b *record) int { return cmp.Compare(a.PeerTenant, b.PeerTenant) })
	return r.pairing.do(ctx, func() error {
		if _, err := r.requirePeer(ctx); err != nil {
			return err
		}
		taken, err := r.cfg.Registry.CreateStandbys(ctx, missing)
		if err != nil {
			return err
		}
		for _, p := range taken {
			setbacks[p.Domain] = setback{text: textOf(errNameTaken(p.Name))}
		}
		made := filter(missing, func(p *record) bool { return p.Tenant != 0 })
		r.announce(event.Info, made, "a standby was created")
		r.audit("CreateStandby", made)
		return nil
	})
}

func errNameTaken(name string) error {
	return refuse("the standby's cluster has another tenant %q; delete that one, or remove it if it is an old standby", name)
}

// fetchRecords copies the records of the first few standbys, and returns the others.
func (r *runner) fetchRecords(ctx context.Context, due []*record, setbacks map[uint64]setback) ([]*record, error) {
	list, err := r.patient(dataTimeout).Records(ctx, &internalpb.PairList{Pairs: due[:min(len(due), recordsMax)]})
	if n := len(list.GetTenants()); n == 0 || n > len(due) {
		return nil, cmp.Or(err, errors.New("the peer has not sent the requested records"))
	}
	if err := r.checkPositions(ctx, due[:len(list.Tenants)]); err != nil {
		return nil, err
	}
	failed := make([]setback, len(list.Tenants))
	err = forEach(list.Tenants, func(i int, c *internalpb.CopiedRecords) error {
		if !feeds(c.Pair, due[i]) || c.Mark == nil {
			return fmt.Errorf("the journal of tenant %s has just ended", due[i].Name)
		}
		stamp := c.Mark.Stamp
		err := r.adoptRecords(ctx, due[i], c)
		if err != nil && rpcerr.RetryOf(err) == rpcerr.Final {
			failed[i], err = refusedRecords(stamp, err), nil
		}
		return err
	})
	for i, s := range failed {
		if s.text != "" {
			setbacks[due[i].Domain] = s
		}
	}
	return due[len(failed):], err
}

func refusedRecords(stamp *internalpb.RecordsStamp, err error) setback {
	s := setback{text: "its records cannot be copied: " + textOf(err), stamp: stamp, retryAt: time.Now().Add(setbackPause)}
	if s.holds = !errors.Is(err, errTooManyCredentials); s.holds {
		s.text += "; meanwhile the standby gets no writes"
	}
	return s
}

func (r *runner) adoptRecords(ctx context.Context, p *record, c *internalpb.CopiedRecords) (err error) {
	barriers := tenant.Mutation{Key: barriersKey(p.Tenant), Delete: c.Barriers == nil}
	if b := c.Barriers; b != nil {
		b.Tenant, b.BackupsYielded, b.BackupsYieldedMs = p.Tenant, 0, 0
		if barriers.Value, err = gproto.Marshal(b); err != nil {
			return err
		}
	}
	var incomplete error
	if n := c.Access.GetOmitted(); n > 0 { // the others are stored all the same, with their revocations
		c.Mark.Stamp, incomplete = nil, fmt.Errorf("it has %d credentials too many; %w", n, errTooManyCredentials)
	}
	if err = r.cfg.Registry.AdoptRecords(ctx, p, c, barriers); err == nil && c.Tenant.Keys.Generation > 1 {
		err = r.cfg.EraseHistory(ctx, tenant.RecordKey(idOf(p))) // it has the keys that a rotation has retired
	}
	return cmp.Or(err, incomplete)
}

// place gives standbys the labels that their primaries require. A first copy begins only when its range obeys them.
func (r *runner) place(ctx context.Context, standbys []*record, seen *sighting, setbacks map[uint64]setback) error {
	var ready []*record
	for _, p := range standbys {
		labels := seen.pairOf(p).Require
		differs := !maps.Equal(labels, p.Require)
		if _, failed := setbacks[p.Domain]; failed || p.Step != placing && !differs {
			continue
		}
		if differs {
			placement, err := r.requireLabels(ctx, p, labels)
			if err != nil {
				setbacks[p.Domain] = setback{text: "it cannot be placed: " + textOf(err)}
			} else if len(placement.GetMissing()) > 0 {
				setbacks[p.Domain] = setback{text: "its placement cannot be met: " + strings.Join(placement.Missing, "; ")}
			}
			if err != nil || placement.GetRangesPlaced() < placement.GetRanges() {
				continue
			}
		}
		ready = append(ready, p)
	}
	if len(ready) == 0 {
		return nil
	}
	if err := r.cfg.Journal.Confirm(ctx, idsOf(ready)); err != nil {
		return err
	}
	err := r.cfg.Registry.ChangePairs(ctx, ready, func(p *record) { p.Step, p.Require = steady, seen.pairOf(p).Require })
	return cmp.Or(err, r.cfg.Fences.Learn(ctx))
}

func (s *Service) placementOf(ctx context.Context, t uint32) (*vipkvpb.TenantPlacement, error) {
	resp, err := s.cfg.Planner.PlacementOf(ctx, &internalpb.PlacementOfRequest{Tenant: t})
	return resp.GetPlacement(), err
}

// requireLabels changes the required labels in a tenant's policy, and leaves the rest of it.
func (s *Service) requireLabels(ctx context.Context, p *record, labels map[string]string) (*vipkvpb.TenantPlacement, error) {
	placement, err := s.placementOf(ctx, p.Tenant)
	old := placement.GetPolicy()
	if err != nil || maps.Equal(old.GetRequire(), labels) {
		return placement, err
	}
	resp, err := s.cfg.Planner.PlaceTenant(ctx, &internalpb.PolicyRecord{Tenant: p.Tenant, Name: p.Name,
		Policy: &vipkvpb.PlacementPolicy{Replicas: old.GetReplicas(), Leaders: old.GetLeaders(), Require: labels,
			Exclusive: old.GetExclusive() && old.GetRequire()["pool"] == labels["pool"]}})
	return resp.GetPlacement(), err
}
