package proc_test

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"flag"
	"fmt"
	mrand "math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/chaos/measure"
	"github.com/vipkv/vipkv/chaos/proc"
	"github.com/vipkv/vipkv/chaos/proc/proctest"
	"github.com/vipkv/vipkv/kv/client"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

var (
	neighbourWindows = flag.Int("windows", 0, "rounds of windows for each load of TestNeighbour; 0: not run")
	neighbourWindow  = flag.Duration("window", 5*time.Second, "how long a window of TestNeighbour lasts")
	neighbourOnly    = flag.String("loads", "", "regular expression: the loads that TestNeighbour measures")
	neighbourPause   = flag.Duration("pause", 2*time.Second, "how long TestNeighbour lets the cluster settle after a change of load")
	neighbourBinary  = flag.String("vipkv", "", "the vipkv that TestNeighbour measures; empty: a build of this checkout")
	neighbourBase    = flag.String("base", "", "absolute path of another vipkv, which TestNeighbour measures in alternating windows")
	neighbourReport  = flag.String("report", "", "the file of TestNeighbour for bench -publish")
)

// neighbour is a tenant that uses as much as it can get. Each of its callers repeats attack.
type neighbour struct {
	name    string
	callers int
	units   float64 // the price of one attack; 0: it is not measured under a quota
	attack  func(ctx context.Context, n *attacker) error
	// perSecond, if not 0, is the rate at which the callers together begin their attacks.
	perSecond float64
}

type attacker struct {
	cl      *client.Client
	conn    *grpc.ClientConn
	ctx     func(context.Context) context.Context // adds the credential
	large   []byte                                // 1 MiB of random bytes, which do not compress
	commits map[int][]byte                        // marshalled Commits, by their number of keys
}

func newAttacker(t *testing.T, c *proc.Cluster, credential string) *attacker {
	t.Helper()
	cl, err := client.Open(t.Context(), client.Options{Endpoints: c.Endpoints(), Credential: credential})
	must(t, err)
	t.Cleanup(func() { _ = cl.Close() })
	a := &attacker{cl: cl, conn: dialClient(t, c, 1), large: make([]byte, 1<<20),
		commits: map[int][]byte{20_000: largeCommit(t, 20_000), 50_000: largeCommit(t, 50_000)}}
	a.ctx = func(ctx context.Context) context.Context {
		return metadata.AppendToOutgoingContext(ctx, "authorization", "Bearer "+credential)
	}
	_, _ = rand.Read(a.large)
	return a
}

// put writes a value of the given size to one of the given number of keys.
func (a *attacker) put(ctx context.Context, keys, size int) error {
	_, err := a.cl.Put(ctx, fmt.Append(nil, "p", size, "/", mrand.IntN(keys)), a.large[:size], client.PutOptions{})
	return err
}

func (a *attacker) commit(ctx context.Context, keys int) error {
	var ignored []byte
	err := a.conn.Invoke(a.ctx(ctx), vipkvpb.KV_Commit_FullMethodName, a.commits[keys], &ignored,
		grpc.ForceCodec(rawCodec{}))
	if err != nil {
		time.Sleep(200 * time.Millisecond) // what a refusal for too many bytes asks for
	}
	return err
}

func smallPuts(callers int) neighbour {
	return neighbour{name: fmt.Sprint(callers, " callers of small puts"), callers: callers, units: 1,
		attack: func(ctx context.Context, a *attacker) error { return a.put(ctx, 100_000, 256) }}
}

func neighbours() []neighbour {
	return []neighbour{
		smallPuts(512),
		{name: "values of 256 KiB", callers: 32, units: 256, attack: func(ctx context.Context, a *attacker) error {
			return a.put(ctx, 1000, 256<<10)
		}},
		{name: "commits of 20,000 keys", callers: 4, units: 20_000, attack: func(ctx context.Context, a *attacker) error {
			return a.commit(ctx, 20_000)
		}},
		{name: "commits of 20,000 keys through the SDK", callers: 4, attack: func(ctx context.Context, a *attacker) error {
			mutations, from := make([]client.Mutation, 20_000), 20_000*mrand.IntN(50)
			for i := range mutations {
				mutations[i] = client.Mutation{Key: fmt.Appendf(nil, "f/%09d", from+i), Value: a.large[i : i+16]}
			}
			_, err := a.cl.Commit(ctx, client.Transaction{Mutations: mutations})
			return err
		}},
		{name: "scans of 20,000 keys", callers: 32, units: 350, attack: func(ctx context.Context, a *attacker) error {
			for _, err := range a.cl.Scan(ctx, client.ScanOptions{Start: []byte("k"), Limit: 20_000}) {
				if err != nil {
					return err
				}
			}
			return nil
		}},
		{name: "a hot key", callers: 32, attack: func(ctx context.Context, a *attacker) error { return a.put(ctx, 1, 1000) }},
		{name: "one value of 1 MiB", callers: 32, attack: func(ctx context.Context, a *attacker) error { return a.put(ctx, 1, 1<<20) }},
		{name: "many small records under a long name", callers: 32, attack: func(ctx context.Context, a *attacker) error {
			records := slices.Repeat([]client.Record{{Body: a.large[:40]}}, 1000)
			_, err := a.cl.Append(ctx, fmt.Sprintf("%01000d", mrand.IntN(1000)), records, client.AppendOptions{})
			return err
		}},
		{name: "truncations and a Commit of 50,000 keys", callers: 32, attack: func(ctx context.Context, a *attacker) error {
			go func() { _, _ = a.cl.Truncate(ctx, "s", 1) }()
			return a.commit(ctx, 50_000)
		}},
		{name: "pages that are not read", callers: 32, attack: func(ctx context.Context, a *attacker) error {
			defer time.Sleep(20 * time.Millisecond)
			s, err := a.conn.NewStream(a.ctx(ctx), &grpc.StreamDesc{ServerStreams: true}, vipkvpb.KV_Scan_FullMethodName)
			if err != nil {
				return err
			}
			return errors.Join(s.SendMsg(&vipkvpb.ScanRequest{}), s.CloseSend())
		}},
	}
}

func largeCommit(t *testing.T, keys int) []byte {
	t.Helper()
	req := &vipkvpb.CommitRequest{}
	for i := range keys {
		req.Mutations = append(req.Mutations, &vipkvpb.Mutation{
			Key: fmt.Append(nil, "k", i), Value: []byte("v")})
	}
	b, err := gproto.Marshal(req)
	must(t, err)
	return b
}

// during runs the neighbour's callers, and measures them while work runs.
func (n neighbour) during(t *testing.T, a *attacker, warmUp time.Duration, work func()) measure.Tally {
	calls, cancel := context.WithCancel(t.Context())
	defer cancel()
	op := func(ctx context.Context, _ measure.Call) error { return n.attack(ctx, a) }
	return measure.Load{Callers: n.callers, Rate: n.perSecond, WarmUp: warmUp}.During(calls, op, func() {
		work()
		time.AfterFunc(*neighbourPause, cancel) // a commit that is cancelled at once leaves intents behind
	})
}

func oneWindow() { time.Sleep(*neighbourWindow) }

// neighbourhood is a new cluster with a quiet tenant and a greedy one, which has 20,000 keys.
type neighbourhood struct {
	*proc.Cluster
	quiet  *prober
	greedy *attacker
}

// trial is a measurement on one cluster. Each round runs all its windows. Then rows returns the results, without their first cell.
type trial struct {
	windows []func()
	rows    func() []string
}

// inNeighbourhood adds the rows of a trial to a table, if -loads selects it. Each build gets a new cluster, and they take turns.
func inNeighbourhood(t *testing.T, table *measure.Table, name string, prepare func(neighbourhood, *testing.T) trial) {
	if !regexp.MustCompile(*neighbourOnly).MatchString(name) {
		return
	}
	t.Run(name, func(t *testing.T) {
		var trials []trial
		for _, binary := range []string{*neighbourBinary, *neighbourBase} {
			if binary == "" {
				continue
			}
			c := newCluster(t, proc.Options{Binary: binary})
			quiet, err := c.NewTenant(t.Context(), "quiet")
			must(t, err)
			greedy, err := c.NewTenant(t.Context(), "greedy")
			must(t, err)
			h := neighbourhood{c, newProber(t, c, quiet), newAttacker(t, c, greedy)}
			must(t, h.greedy.commit(t.Context(), 20_000))
			smallPuts(4).during(t, h.greedy, *neighbourPause, func() {}) // a cold first window would lower the baseline
			trials = append(trials, prepare(h, t))
			defer func() {
				t.Logf("%s: commands by node: %v have waited, %v were refused", binary,
					metricOfNodes(t, c, "vipkv_fair_delayed_commands_total"), metricOfNodes(t, c, "vipkv_fair_refused_commands_total"))
			}()
		}
		windows := len(trials[0].windows)
		for turn, trial := range measure.Alternate(*neighbourWindows*windows, trials...) {
			trial.windows[turn%windows]()
		}
		for i, trial := range trials {
			for _, row := range trial.rows() {
				table.Addf("%s%s | %s", name, []string{"", " (base)"}[i], row)
				t.Log(strings.Join((*table)[len(*table)-1], " | "))
			}
		}
	})
}

// TestNeighbour prints how much a greedy tenant raises the p99 of a quiet one, what it keeps of its own rate meanwhile, and
// how busy tenants share the cluster. The figures come from alternating windows.
func TestNeighbour(t *testing.T) {
	if *neighbourWindows == 0 {
		t.Skip("needs -windows=1 or more: make bench CASE=neighbour")
	}
	*neighbourBinary = cmp.Or(*neighbourBinary, bin.release)
	harm := measure.Table{{"load", "the quiet tenant has", "p99 alone, ms", "beside the load", "growth", "in the worst window",
		"the load's calls/s alone", "it keeps", "with a quota of a quarter"}}
	for _, n := range neighbours() {
		inNeighbourhood(t, &harm, n.name, n.harm)
	}
	shares := measure.Table{{"load", "puts/s", "compared with", "puts/s", "ratio"}}
	inNeighbourhood(t, &shares, "shares of two tenants with 112 and 16 callers, together", neighbourhood.unequalCallers)
	inNeighbourhood(t, &shares, "shares by weight: a tenant with weight 4", neighbourhood.weights)
	for _, p := range probes() {
		inNeighbourhood(t, &shares, "a third of the capacity beside "+p.name, p.third)
	}
	inNeighbourhood(t, &shares, "a crowd of 100 tenants of all sizes", neighbourhood.crowd)
	complete := *neighbourOnly == "" && *neighbourBase == "" && *neighbourWindows >= 5 && *neighbourWindow >= 5*time.Second
	proctest.Report(t, *neighbourReport, complete, measure.Report{Commit: measure.CommitOf(*neighbourBinary), Text: harm.String() + "\n" + shares.String()})
}

// harm has a row for each probe. The neighbour starts with each window, while the probe is running.
func (n neighbour) harm(h neighbourhood, t *testing.T) trial {
	var free measure.Tally
	results := make([]struct {
		alone, beside, load measure.Tally
		worst               float64
	}, len(probes()))
	windows := []func(){func() {
		free.Add(n.during(t, h.greedy, 0, oneWindow))
		time.Sleep(*neighbourPause)
	}}
	for i, p := range probes() {
		windows = append(windows, func() {
			r := &results[i]
			h.quiet.next(p)
			oneWindow()
			r.alone.Add(h.quiet.next(p))
			r.load.Add(n.during(t, h.greedy, 0, func() {
				oneWindow()
				beside := h.quiet.next(probe{})
				r.beside.Add(beside)
				r.worst = max(r.worst, beside.Millis(0.99))
			}))
			time.Sleep(*neighbourPause)
		})
	}
	return trial{windows, func() (rows []string) {
		for i, p := range probes() {
			r, quota := results[i], ""
			alone, beside := r.alone.Millis(0.99), r.beside.Millis(0.99)
			if n.units > 0 && p.Callers == 1 {
				quiet, load := h.besideQuota(t, n, p, uint64(free.Rate()*n.units/4))
				quota = fmt.Sprintf("growth %.1f, it keeps %.2f", quiet.Millis(0.99)/alone, load.Rate()/free.Rate())
			}
			rows = append(rows, fmt.Sprintf("%s | %.1f | %.1f | %.1f | %.1f | %.1f | %.2f | %s",
				p.name, alone, beside, beside/alone, r.worst/alone, free.Rate(), r.load.Rate()/free.Rate(), quota))
		}
		return rows
	}}
}

// setQuota changes the greedy tenant's quota, and waits for it to reach the nodes.
func (h neighbourhood) setQuota(t *testing.T, change client.QuotaChange) {
	admin, err := h.Admin(t.Context())
	must(t, err)
	_, err = admin.SetQuota(t.Context(), "greedy", change)
	must(t, err)
	smallPuts(4).during(t, h.greedy, 2**neighbourPause, func() {}) // nodes ask only about active tenants
}

// besideQuota measures the quiet tenant and the neighbour, while the neighbour's callers exceed a quota.
func (h neighbourhood) besideQuota(t *testing.T, n neighbour, p probe, units uint64) (quiet, load measure.Tally) {
	h.setQuota(t, client.QuotaChange{UnitsPerSecond: &units})
	load = n.during(t, h.greedy, *neighbourPause, func() {
		h.quiet.next(p)
		time.Sleep(time.Duration(*neighbourWindows) * *neighbourWindow)
		quiet = h.quiet.next(probe{})
	})
	return quiet, load
}
