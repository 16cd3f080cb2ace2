//go:build linux

package herd_test

import (
	"flag"
	"fmt"
	"regexp"
	"syscall"
	"testing"
	"time"

	"github.com/vipkv/vipkv/chaos/measure"
	"github.com/vipkv/vipkv/chaos/proc/proctest"
	"github.com/vipkv/vipkv/chaos/suite/herd"
	"github.com/vipkv/vipkv/kv/operate/sites"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

var (
	clients = flag.Int("clients", 0, "the number of clients; 0: the test is skipped")
	only    = flag.String("rows", "", "regular expression: the rows to run")
	cpu     = flag.Float64("cpu", 0.25, "each node's share of a core")
	period  = flag.Duration("period", 10*time.Second, "the unit of time: a recovery may take one or three, and a measurement takes three")
	binary  = flag.String("binary", "", "the vipkv to measure; empty: a build of this checkout")
)

func TestRecovery(t *testing.T) {
	if *clients <= 0 {
		t.Skip("needs root and time: -clients 1000")
	}
	selected, err := regexp.Compile(*only)
	must(t, err)
	if *period <= 0 {
		t.Fatal("-period must be positive")
	}
	if *binary == "" {
		*binary = proctest.Build(t)
	}
	table := measure.Table{{"row", "result", "target", "details"}}
	var names []string
	for _, row := range []struct {
		name, target string
		run          func(*world) (result, details string)
	}{
		{"pause", "0.95", disturbance{make: (*world).pauseAll, grace: 1}.run},
		{"kill", "0.95", disturbance{make: (*world).killLeader, grace: 1}.run},
		{"peak", "0.95", disturbance{make: (*world).peak, grace: 1}.run},
		{"switch", "0.95", disturbance{make: (*world).switchSites, grace: 1, paired: true}.run},
		{"restart-nodes", "0.95", disturbance{make: (*world).restartNodes, grace: 3}.run},
		{"restart-clients", "0.95", disturbance{make: func(w *world) { w.call("Restart", struct{}{}, nil) }, grace: 3}.run},
		{"sdk-0.5.0", "0.9", disturbance{make: (*world).pauseAll, grace: 3, sdk: "af9b4246"}.run},
		{"values-64KiB", "0.85; 1 %", largeValues(64 << 10).run},
		{"values-1MiB", "0.85; 1 %", largeValues(1 << 20).run},
		{"starved-node", "1.5x", starvedNode},
	} {
		if names = append(names, row.name); selected.MatchString(row.name) {
			t.Run(row.name, func(t *testing.T) {
				result, details := row.run(newWorld(t))
				table.Addf("%s | %s | %s | %s", row.name, result, row.target, details)
			})
		}
	}
	if len(table) == 1 && !t.Failed() {
		t.Fatalf("-rows matches none of %v", names)
	}
	t.Logf("%d clients, and %g of a core for each node:\n%s", *clients, *cpu, table)
}

// disturbance is a row in which the clients offer a third of their capacity.
type disturbance struct {
	make   func(*world) // returns when the disturbance is over
	grace  int          // periods after it that do not count
	paired bool         // the tenant has a standby
	sdk    string       // a commit; empty: this checkout
}

func (d disturbance) run(w *world) (result, details string) {
	if d.paired {
		w.addStandby()
	}
	w.startClients(d.sdk)
	w.call("Open", herd.Spec{Endpoints: w.endpoints, Credential: w.credential, Clients: *clients}, nil)
	w.limitCPU(*cpu)
	w.call("Capacity", 2**period, &w.capacity)
	w.call("Offer", w.capacity/3, nil)
	time.Sleep(2 * *period)
	began := time.Now()
	d.make(w)
	ended := time.Now()
	after := func(periods int) time.Time { return ended.Add(time.Duration(periods) * *period) }
	time.Sleep(time.Until(after(d.grace + 3)))
	w.call("Stop", struct{}{}, nil)

	figures := func(label string, from, to time.Time) (f herd.Figures) {
		w.call("Figures", herd.Period{From: from, To: to}, &f)
		w.t.Logf("%-12s %.2f %+v", label, f.Share(), f)
		return f
	}
	before := figures("before", began.Add(-*period), began)
	figures("during", began, ended)
	for i := range d.grace + 3 {
		figures(fmt.Sprint("from ", after(i).Sub(ended)), after(i), after(i+1))
	}
	counted := figures("counted", after(d.grace), after(d.grace+3))
	var checked int
	w.limitCPU(0)
	w.call("Check", struct{}{}, &checked)
	return fmt.Sprintf("%.2f", counted.Share()), fmt.Sprintf("from %v after it; %.2f before; p99 %d ms; capacity %.0f/s; %d writes checked",
		after(d.grace).Sub(ended), before.Share(), counted.P99.Milliseconds(), w.capacity, checked)
}

func (w *world) pauseAll() {
	must(w.t, w.Signal(syscall.SIGSTOP, 1, 2, 3))
	time.Sleep(4 * time.Second)
	must(w.t, w.Signal(syscall.SIGCONT, 1, 2, 3))
}

// killLeader kills the node that leads the tenant's first range. It stays down.
func (w *world) killLeader() {
	node, err := w.LeaderOf(w.t.Context(), tenant, []byte("k"))
	must(w.t, err)
	must(w.t, w.Kill(node))
}

func (w *world) peak() {
	w.call("Offer", 3*w.capacity, nil)
	time.Sleep(*period)
	w.call("Offer", w.capacity/3, nil)
}

func (w *world) switchSites() {
	_, err := w.standby.SwitchStandby(w.t.Context(), &vipkvpb.SwitchStandbyRequest{Tenants: &vipkvpb.TenantChoice{Name: tenant}})
	must(w.t, err)
	must(w.t, sites.Await(w.t.Context(), w.standby, []string{tenant}, sites.Serving))
}

// restartNodes returns when the new processes exist, so their start counts towards the recovery.
func (w *world) restartNodes() {
	must(w.t, w.KillAll())
	for n := 1; n <= w.Len(); n++ {
		must(w.t, w.Start(n))
	}
}
