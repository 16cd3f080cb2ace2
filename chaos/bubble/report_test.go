package bubble_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/vipkv/vipkv/kv/client"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// sendRecord is what an application has seen of its own sends.
type sendRecord struct {
	mu        sync.Mutex
	latencies []time.Duration // of those that succeeded
	last      time.Time       // the last success
	outages   [][2]time.Time  // 20 s or longer without one
}

// send sends for a user after each pause, until stop is called.
func (r *sendRecord) send(ctx context.Context, cl *client.Client, room, user string, senders int, pause time.Duration) (stop func()) {
	running, cancel := context.WithCancel(ctx)
	var all sync.WaitGroup
	for range senders {
		all.Go(func() {
			for ; running.Err() == nil; time.Sleep(pause) {
				began := time.Now()
				if _, err := cl.Send(ctx, room, user, client.Record{Body: []byte("hello")}, client.SendOptions{}); err != nil {
					continue
				}
				r.mu.Lock()
				if time.Since(r.last) >= 20*time.Second {
					r.outages = append(r.outages, [2]time.Time{r.last, time.Now()})
				}
				r.latencies, r.last = append(r.latencies, time.Since(began)), time.Now()
				r.mu.Unlock()
			}
		})
	}
	return func() { cancel(); all.Wait() }
}

func (r *sendRecord) compare(t *testing.T, report *vipkvpb.TenantReport) {
	t.Helper()
	slices.Sort(r.latencies)
	p99, sends := r.latencies[len(r.latencies)*99/100].Seconds()*1000, report.Operations[0].Calls
	t.Logf("the client has %d sends, a p99 of %.0f ms and the outages %v", len(r.latencies), p99, r.outages)
	t.Logf("the report has the sends %v, the outages %v, and in all %v", sends, report.Outages, report.Total)
	if got := sends.GetP99Ms(); p99 < 200 || got < p99/2 || got > 2*p99 {
		t.Errorf("the report's p99 is %.0f ms, and the client's %.0f ms", got, p99)
	}
	if got, want := int(sends.Served), len(r.latencies); got < want*9/10 || got > want+5 { // a crash loses the last seconds
		t.Errorf("the report has %d sends, and the client %d", got, want)
	}
	var down time.Duration
	for _, seen := range r.outages {
		down += seen[1].Sub(seen[0])
		if !slices.ContainsFunc(report.Outages, func(o *vipkvpb.ReportOutage) bool {
			return time.UnixMilli(o.FromMs).Sub(seen[0]).Abs()+time.UnixMilli(o.ToMs).Sub(seen[1]).Abs() < time.Minute
		}) {
			t.Errorf("the report lacks the outage %v", seen)
		}
	}
	got := time.Duration(report.Total.UnavailableMs+report.Total.NoDataMs) * time.Millisecond
	if len(r.outages) != 2 || (got-down).Abs() > time.Minute {
		t.Errorf("the report has %v of outages, and the client %v in %d", got, down, len(r.outages))
	}
}

func TestReportAgreesWithTheClient(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: minutes in virtual time")
	}
	inBubble(t, func(t *testing.T) {
		m, ctx := newMetered(t, options(t)), t.Context()
		defer m.close()
		sure(m.NewTenant(ctx, "idle"))(t)
		cl := sure(m.Open(m.credential))(t)
		for room, user := range map[string]string{"team": "ada", "spam": "mallory"} {
			sure(cl.SetMembers(ctx, room, client.MemberChanges{Set: []client.Member{{User: user}}, Record: &client.Record{Body: []byte("hi")}}))(t)
		}
		m.setQuota(client.QuotaChange{UnitsPerSecond: new(uint64(20))})
		sure(m.admin.ChangeSettings(ctx, map[string]string{"metrics-tenants": "acme", "lost-after": "1h"}))(t)
		record := &sendRecord{last: time.Now()}
		stop := record.send(ctx, cl, "team", "ada", 1, time.Second)
		time.Sleep(10 * time.Second)

		stopFlood := record.send(ctx, cl, "spam", "mallory", 10, time.Millisecond)
		time.Sleep(30 * time.Second)
		stopFlood()
		metrics := sure(m.Metrics(ctx))(t)
		for _, name := range []string{`vipkv_tenant_call_seconds_sum{name="acme"}`, `vipkv_tenant_refusals_total{cause="rate_quota",name="acme"}`} {
			if metrics[name] < 100 {
				t.Errorf("%s is %v", name, metrics[name])
			}
		}
		for n := 1; n <= 3; n++ {
			must(t, errors.Join(m.Stop(n), m.Start(n), m.WaitHealthy(ctx, 3)))
		}
		for _, nodes := range [][]int{{1, 2}, {1, 2, 3}} {
			time.Sleep(40 * time.Second)
			m.PowerLoss(nodes...)
			time.Sleep(3 * time.Minute)
			for _, n := range nodes {
				must(t, m.Start(n))
			}
			must(t, m.WaitHealthy(ctx, 3))
		}
		time.Sleep(20 * time.Second)
		stop()

		report := sure(m.admin.TenantReport(ctx, "acme", nil))(t)
		record.compare(t, report)
		if report.Total.Refusals[0].Cause != "rate_quota" || report.SlowPhases[0].Name != "retries" {
			t.Errorf("the refusals are %v, and the phases %v", report.Total.Refusals, report.SlowPhases)
		}
		if idle := sure(m.admin.TenantReport(ctx, "idle", nil))(t).Total; idle.AvailableMs > 0 || idle.IdleMs < 60_000 || idle.NoDataMs < 300_000 {
			t.Errorf("the idle tenant has %v", idle)
		}
		wantNames := func(r *vipkvpb.TenantReport, want string) {
			t.Helper()
			if got := fmt.Sprintf("%s,%s,%s", r.Users[0].Name, r.Users[1].Name, r.Conversations[0].Name); got != want {
				t.Errorf("the names are %q, want %q", got, want)
			}
		}
		wantNames(report, ",,")
		sure(cl.SetMembers(ctx, "spam", client.MemberChanges{Remove: []string{"mallory"}}))(t)
		wantNames(sure(cl.Report(ctx, nil))(t), "mallory,ada,spam")
		sure(m.admin.EraseUser(ctx, "acme", "mallory", client.EraseOptions{}))(t)
		sure(cl.SetMembers(ctx, "spam", client.MemberChanges{Set: []client.Member{{User: "mallory"}}}))(t)
		if users := sure(cl.Report(ctx, nil))(t).Users; len(users) != 1 || string(users[0].Name) != "ada" {
			t.Errorf("after an erased user has signed up again, the users are %v", users)
		}
	})
}
