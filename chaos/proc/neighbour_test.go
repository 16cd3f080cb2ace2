package proc_test

import (
	"context"
	"crypto/rand"
	"errors"
	"flag"
	"fmt"
	mrand "math/rand/v2"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/chaos/proc"
	"github.com/vipkv/vipkv/kv/client"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

var (
	neighbourWindows = flag.Int("windows", 0, "rounds of windows for each load of TestNeighbour; 0: not run")
	neighbourWindow  = flag.Duration("window", 5*time.Second, "how long a window of TestNeighbour lasts")
	neighbourOnly    = flag.String("loads", "", "regular expression: the loads that TestNeighbour measures")
	neighbourPause   = flag.Duration("pause", 2*time.Second, "how long TestNeighbour lets the cluster settle after a change of load")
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

// running is a neighbour at work.
type running struct {
	done  atomic.Int64 // successful calls since since
	since time.Time
	stop  func()
}

// rate returns the successful calls a second since its last call, or since the start.
func (r *running) rate() float64 {
	since := r.since
	r.since = time.Now()
	return float64(r.done.Swap(0)) / r.since.Sub(since).Seconds()
}

// start starts the neighbour's callers.
func (n neighbour) start(t *testing.T, a *attacker) *running {
	calls, cancel := context.WithCancel(t.Context())
	loop, end := context.WithCancel(calls)
	var callers sync.WaitGroup
	r := &running{since: time.Now(), stop: func() {
		end()
		defer time.AfterFunc(*neighbourPause, cancel).Stop() // a commit that is cancelled at once leaves intents behind
		callers.Wait()
		cancel()
	}}
	began := r.since
	for caller := range n.callers {
		callers.Go(func() {
			for call := caller; loop.Err() == nil; call += n.callers {
				if n.perSecond > 0 {
					time.Sleep(time.Duration(float64(call)/n.perSecond*float64(time.Second)) - time.Since(began))
				}
				if n.attack(calls, a) == nil {
					r.done.Add(1)
				}
			}
		})
	}
	return r
}

// neighbourhood is a new cluster with a quiet tenant and a greedy one, which has 20,000 keys.
type neighbourhood struct {
	*proc.Cluster
	quiet  *prober
	greedy *attacker
}

// inNeighbourhood runs a measurement on a cluster of its own, if -loads selects it, and returns its rows.
func inNeighbourhood(t *testing.T, name string, measure func(neighbourhood, *testing.T) string) (rows []string) {
	if !regexp.MustCompile(*neighbourOnly).MatchString(name) {
		return nil
	}
	t.Run(name, func(t *testing.T) {
		c := newCluster(t, proc.Options{Binary: bin.release})
		quiet, err := c.NewTenant(t.Context(), "quiet")
		must(t, err)
		greedy, err := c.NewTenant(t.Context(), "greedy")
		must(t, err)
		h := neighbourhood{c, newProber(t, c, quiet), newAttacker(t, c, greedy)}
		must(t, h.greedy.commit(t.Context(), 20_000))
		rows = []string{measure(h, t)}
		t.Logf("%s\n%s", rows[0], h.counts(t))
	})
	return rows
}

// counts returns how many commands have waited on each node, and how many were refused.
func (h neighbourhood) counts(t *testing.T) (text string) {
	counter := regexp.MustCompile(`(?m)^vipkv_fair_(\w+)_commands_total (\S+)$`)
	for n := 1; n <= h.Len(); n++ {
		metrics, err := proc.Get(t.Context(), http.DefaultTransport, h.HTTP(n), "/metrics")
		must(t, err)
		text += fmt.Sprintf("node %d:", n)
		for _, m := range counter.FindAllSubmatch(metrics, -1) {
			text += fmt.Sprintf(" %s %s;", m[2], m[1])
		}
		text += " "
	}
	return text
}

// TestNeighbour prints how much a greedy tenant raises the p99 of a quiet one, what it keeps of its own rate meanwhile, and
// how busy tenants share the cluster. The figures come from alternating windows.
func TestNeighbour(t *testing.T) {
	if *neighbourWindows == 0 {
		t.Skip("needs -windows=1 or more: make neighbour")
	}
	rows := []string{fmt.Sprintf(neighbourRow, "beside a tenant with", "the quiet one has", "p99 alone", "growth", "worst",
		"its rate", "it keeps", "with a quota of a quarter of its rate")}
	for _, n := range neighbours() {
		rows = append(rows, inNeighbourhood(t, n.name, func(h neighbourhood, t *testing.T) string { return h.measure(t, n) })...)
	}
	rows = append(rows, inNeighbourhood(t, "shares of unequal callers", neighbourhood.unequalCallers)...)
	rows = append(rows, inNeighbourhood(t, "shares by weight", neighbourhood.weights)...)
	for _, p := range probes() {
		rows = append(rows, inNeighbourhood(t, "a third of the capacity beside "+p.name,
			func(h neighbourhood, t *testing.T) string { return h.third(t, p) })...)
	}
	rows = append(rows, inNeighbourhood(t, "a crowd", neighbourhood.crowd)...)
	fmt.Println(strings.Join(rows, "\n"))
}

const neighbourRow = "%-40s %-18s %9s %7s %6s %10s %9s  %s"

// measure returns a row for each probe. The neighbour starts with each window, while the probe is running. The growth is
// that of the median p99. Rates are means, because a window may hold only a few large commits.
func (h neighbourhood) measure(t *testing.T, n neighbour) string {
	type result struct {
		alone, beside []time.Duration
		rate          float64
	}
	results, free := make([]result, len(probes())), 0.0
	window := func(then func()) (meanRate float64) {
		r := n.start(t, h.greedy)
		time.Sleep(*neighbourWindow)
		meanRate = r.rate() / float64(*neighbourWindows)
		then()
		r.stop()
		time.Sleep(*neighbourPause)
		return meanRate
	}
	for range *neighbourWindows {
		free += window(func() {})
		for i, p := range probes() {
			r := &results[i]
			h.quiet.next(p)
			time.Sleep(*neighbourWindow)
			r.alone = append(r.alone, h.quiet.next(p))
			r.rate += window(func() { r.beside = append(r.beside, h.quiet.next(probe{})) })
		}
	}
	var rows []string
	for i, p := range probes() {
		r, quota := results[i], ""
		growth := func(p99 time.Duration) string { return fmt.Sprintf("%.1f", float64(p99)/float64(middle(r.alone))) }
		if n.units > 0 && p.callers == 1 {
			p99, rate := h.besideQuota(t, n, p, uint64(free*n.units/4))
			quota = fmt.Sprintf("growth %s, it keeps %.2f", growth(p99), rate/free)
		}
		rows = append(rows, fmt.Sprintf(neighbourRow, n.name, p.name, middle(r.alone).Round(10*time.Microsecond),
			growth(middle(r.beside)), growth(slices.Max(r.beside)), fmt.Sprintf("%.1f/s", free), fmt.Sprintf("%.2f", r.rate/free), quota))
	}
	return strings.Join(rows, "\n")
}

// setQuota changes the greedy tenant's quota, and waits for it to reach the nodes.
func (h neighbourhood) setQuota(t *testing.T, change client.QuotaChange) {
	admin, err := h.Admin(t.Context())
	must(t, err)
	_, err = admin.SetQuota(t.Context(), "greedy", change)
	must(t, err)
	defer smallPuts(4).start(t, h.greedy).stop() // nodes ask only about active tenants
	time.Sleep(2 * *neighbourPause)
}

// besideQuota returns the quiet tenant's p99 and the neighbour's rate, while the neighbour's callers exceed a quota.
func (h neighbourhood) besideQuota(t *testing.T, n neighbour, p probe, units uint64) (p99 time.Duration, perSecond float64) {
	h.setQuota(t, client.QuotaChange{UnitsPerSecond: &units})
	r := n.start(t, h.greedy)
	defer r.stop()
	time.Sleep(*neighbourPause)
	h.quiet.next(p)
	defer h.quiet.next(probe{})
	r.rate()
	var beside []time.Duration
	for range *neighbourWindows {
		time.Sleep(*neighbourWindow)
		beside = append(beside, h.quiet.next(p))
	}
	return middle(beside), r.rate()
}

func middle[T time.Duration | float64](values []T) T {
	return slices.Sorted(slices.Values(values))[len(values)/2]
}
