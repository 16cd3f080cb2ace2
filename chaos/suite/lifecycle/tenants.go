package lifecycle

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/tenant/custody/shredreport"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// tenantsMax bounds the tenants that are not deleted, so that each gets enough steps. At least one is always active.
const tenantsMax = 4

// inPhase returns the tenants in some phases, without the clocks of this cluster and of lost ones.
func (s *sequence) inPhase(phases ...vipkvpb.TenantPhase) []*tenant {
	return filter(s.tenants, func(t *tenant) bool { return t.name != s.clock.name && slices.Contains(phases, t.phase) })
}

// named returns the tenant with a name that is not deleted, or nil.
func (s *sequence) named(name string) *tenant {
	return pick(s, filter(s.tenants, func(t *tenant) bool { return t.name == name && t.phase != deleted })...)
}

// drawActive draws an active tenant. The customer "a" gets most of the work, so that one story becomes long.
func (s *sequence) drawActive() *tenant {
	if t := s.named("a"); t != nil && t.phase == active && !s.oneIn(3) {
		return t
	}
	return pick(s, s.inPhase(active)...)
}

// drawSpare draws a tenant without which another one is still active, or nil.
func (s *sequence) drawSpare(phases ...vipkvpb.TenantPhase) *tenant {
	last := len(s.inPhase(active)) == 1
	spare := filter(s.inPhase(phases...), func(t *tenant) bool { return t.phase != active || !last })
	if others := filter(spare, func(t *tenant) bool { return t.name != "a" }); len(others) > 0 && !s.oneIn(4) {
		spare = others
	}
	return pick(s, spare...)
}

// makeRoom deletes a tenant if no other may be added. It spares the one that is given.
func (s *sequence) makeRoom(spared *tenant) {
	if alive := s.inPhase(active, suspended); len(alive) >= tenantsMax {
		kept := pick(s, s.inPhase(active)...)
		s.drop(pick(s, filter(alive, func(t *tenant) bool { return t != spared && t != kept && t.name != "a" })...))
	}
}

func (s *sequence) create(name string) *tenant {
	made, credential, err := s.admin.CreateTenant(s.ctx, name)
	s.must(err)
	t := s.adopt(made, credential, newState())
	s.logf("created %v", t)
	return t
}

// adopt adds a new tenant with the given content to the model.
func (s *sequence) adopt(made *vipkvpb.Tenant, credential string, content state) *tenant {
	t := &tenant{losses: s.losses, id: made.Id, client: s.root.WithCredential(credential), state: content, redactions: map[recordID]uint64{}}
	t.name, t.phase = made.Name, active
	listed, err := s.admin.ListBackupTenants(s.ctx, &vipkvpb.ListBackupTenantsRequest{Names: []string{t.name}})
	s.must(err)
	t.domain, t.since = made.DomainId, listed.Tenants[0].HistoryFrom
	at, err := t.client.Begin(s.ctx)
	s.must(err)
	t.settle(at)
	s.tenants, s.marks = append(s.tenants, t), append(s.marks, at)
	return t
}

// createTenant makes an empty tenant, if possible with the name of a deleted one.
func (s *sequence) createTenant() bool {
	s.makeRoom(nil)
	for _, t := range s.inPhase(deleted) {
		if _, err := s.admin.GetTenant(s.ctx, t.name); refusalOf(err) == notFound {
			s.create(t.name)
			return true
		}
	}
	s.create(s.unique("new"))
	return true
}

// listTenants compares the registry with the model.
func (s *sequence) listTenants() bool {
	line := func(id uint32, name string, phase vipkvpb.TenantPhase, keep time.Duration, quota uint64) string {
		return fmt.Sprintf("%d %s: %v, retention %v, quota %d", id, name, phase, keep, quota)
	}
	listed, err := s.admin.ListTenants(s.ctx)
	s.must(err)
	var got, want []string
	var reserved uint64
	for _, t := range filter(listed, func(t *vipkvpb.Tenant) bool { return t.Phase != deleted }) {
		use, err := s.admin.GetQuota(s.ctx, t.Name)
		s.must(err)
		got = append(got, line(t.Id, t.Name, t.Phase, time.Duration(t.KeepMs)*time.Millisecond, use.Quota.GetStorageBytes()))
		reserved += use.Quota.GetReservedUnitsPerSecond()
	}
	for _, t := range append(s.inPhase(active, suspended), s.clock) {
		want = append(want, line(t.id, t.name, t.phase, t.keep, t.quota))
	}
	slices.Sort(got)
	slices.Sort(want)
	equalLists(s, "the tenants", got, want)
	if counted := s.sharedPool().ReservedUnitsPerSecond; counted != reserved {
		s.failf("the tenants have reserved %d units, but the capacity counts %d", reserved, counted)
	}
	return true
}

func (s *sequence) setHistory() bool {
	t, d := s.drawActive(), pick(s, 0, 4*history)
	s.logf("%v %v", t, d)
	s.must(s.admin.SetTenantHistory(s.ctx, t.name, d))
	got, err := s.admin.TenantHistory(s.ctx, t.name)
	s.must(err)
	equal(s, "the history", got, d)
	t.ownHistory, t.ownSince = d, s.now()
	return true
}

// suspend suspends a tenant while it writes. No write takes effect after the call has returned.
func (s *sequence) suspend() bool {
	t := s.drawSpare(active)
	if t == nil {
		return false
	}
	s.logf("%v", t)
	var fence uint64
	marks := s.marks
	s.whileWriting(t, 250*time.Millisecond, func() {
		answer, err := s.admin.SuspendTenant(s.ctx, t.name)
		s.must(err)
		equal(s, "whether the tenant is fenced", answer.Fenced, true)
		fence = s.now()
		time.Sleep(spread)
	})
	if last := t.past[len(t.past)-1].from; last > fence {
		s.failf("a write took effect at %d, although the suspension had returned before %d", last, fence)
	}
	t.phase, s.marks = suspended, marks // the phase at the time of those writes is unknown (I1)
	t.settle(s.now())
	s.expectRefused(t)
	return true
}

// expectRefused checks that a tenant neither reads nor writes.
func (s *sequence) expectRefused(t *tenant) {
	_, err := t.client.Get(s.ctx, []byte(keyName(0)))
	s.expect(err, notActive)
	_, err = t.client.Put(s.ctx, []byte(keyName(0)), []byte("refused"), client.PutOptions{})
	s.expect(err, notActive)
}

func (s *sequence) resume() bool {
	t := pick(s, s.inPhase(suspended)...)
	if t != nil {
		s.resumeTenant(t)
	}
	return t != nil
}

func (s *sequence) resumeTenant(t *tenant) {
	s.logf("resume %v", t)
	_, err := s.admin.ResumeTenant(s.ctx, t.name)
	s.must(err)
	t.phase = active
	t.settle(s.now())
	time.Sleep(spread)
	s.learnEpochs(t)
	s.compare(t)
}

func (s *sequence) deleteTenant() bool {
	t := s.drawSpare(active, suspended)
	if t != nil {
		s.drop(t)
	}
	return t != nil
}

func (s *sequence) drop(t *tenant) {
	s.logf("delete %v", t)
	_, err := s.admin.DeleteTenant(s.ctx, t.name)
	s.must(err)
	t.phase = deleted
	t.settle(s.now())
}

// shred shreds a tenant. The report must name the tenants that have or had the same data. It is never final, because
// the keyfile opens old copies.
func (s *sequence) shred() bool {
	t := s.drawSpare(active, suspended)
	if t == nil {
		return false
	}
	s.logf("%v", t)
	signed, err := s.admin.ShredTenant(s.ctx, t.name, t.id)
	s.must(err)
	t.phase = deleted
	t.settle(s.now())
	report, _, err := shredreport.Open(signed)
	s.must(err)
	if report.TenantID != t.id || !report.Complete || report.Final {
		s.failf("the report is %+v", report)
	}
	for _, other := range s.tenants {
		related := other == t.source || other == t.predecessor || other.source == t && other.phase != deleted
		named := slices.ContainsFunc(report.Copies, func(c shredreport.Copy) bool { return c.TenantID == other.id }) ||
			other.phase == deleted && strings.Contains(fmt.Sprint(report.Remaining), other.domainText())
		if related && !named {
			s.failf("the report does not name %v, but only %+v and %q", other, report.Copies, report.Remaining)
		}
	}
	if _, err := t.client.Get(s.ctx, []byte(keyName(0))); err == nil {
		s.failf("the tenant still reads")
	}
	return true
}

// replace puts one tenant in the place of another: mostly a copy of it, sometimes its predecessor or a stranger.
func (s *sequence) replace() bool {
	by := pick(s, filter(s.inPhase(active), func(t *tenant) bool {
		return t.source != nil && t.source.phase != deleted && t.predecessor == nil
	})...)
	var t *tenant
	if by != nil && !s.oneIn(5) {
		t = by.source
	} else {
		by = pick(s, s.inPhase(active)...)
		t = pick(s, filter(s.inPhase(active, suspended), func(t *tenant) bool { return t != by })...)
	}
	if t == nil {
		return false
	}
	var x *crossing
	if t.phase == active {
		x = s.beforeBranch(t, s.say)
	}
	s.replaceTenant(t, by)
	s.afterBranch(x, by, s.say)
	return true
}

func (s *sequence) replaceTenant(t, by *tenant) {
	s.logf("replace %v by %v", t, by)
	req, keep := &vipkvpb.ReplaceTenantRequest{Name: t.name, Id: t.id, By: by.name, ById: by.id}, t.keep
	r, err := s.admin.ReplaceTenantWith(s.ctx, req)
	if t.keep != by.keep { // the operator must choose
		equal(s, "the status for different retentions", status.Code(err), codes.FailedPrecondition)
		s.listTenants()
		if req.Retention = vipkvpb.ReplaceRetention_REPLACE_RETENTION_CURRENT; s.oneIn(2) {
			req.Retention, keep = vipkvpb.ReplaceRetention_REPLACE_RETENTION_OTHER, by.keep
		}
		r, err = s.admin.ReplaceTenantWith(s.ctx, req)
	}
	s.must(err)
	equal(s, "the id of the tenant that serves", r.Current.Id, by.id)
	s.judgeRepeatedRedactions(t, by, r.Search)
	after := s.now()
	t.replaceBy(by, keep, after)
	t.settle(after)
	by.settle(after)
	s.listTenants()
	time.Sleep(spread)
	if s.expectRefused(t); by.phase == suspended {
		s.expectRefused(by)
		s.resumeTenant(by)
	}
	s.compare(by)
}
