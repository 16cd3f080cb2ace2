package proc_test

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	mrand "math/rand/v2"
	"regexp"
	"slices"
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
)

// neighbourWarmUp precedes each window, so that the window shows the steady state.
const neighbourWarmUp = 2 * time.Second

// neighbour is a tenant that uses as much as it can get. Each of its callers repeats attack.
type neighbour struct {
	name    string
	callers int
	units   float64 // the price of one attack; 0: it is not measured under a quota
	attack  func(ctx context.Context, n *attacker) error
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
	return neighbour{fmt.Sprint(callers, " callers of small puts"), callers, 1,
		func(ctx context.Context, a *attacker) error { return a.put(ctx, 100_000, 256) }}
}

func neighbours() []neighbour {
	return []neighbour{
		smallPuts(512),
		{"values of 256 KiB", 32, 256, func(ctx context.Context, a *attacker) error { return a.put(ctx, 1000, 256<<10) }},
		{"commits of 20,000 keys", 4, 20_000, func(ctx context.Context, a *attacker) error { return a.commit(ctx, 20_000) }},
		{"scans of 20,000 keys", 32, 350, func(ctx context.Context, a *attacker) error {
			for _, err := range a.cl.Scan(ctx, client.ScanOptions{Start: []byte("k"), Limit: 20_000}) {
				if err != nil {
					return err
				}
			}
			return nil
		}},
		{"a hot key", 32, 0, func(ctx context.Context, a *attacker) error { return a.put(ctx, 1, 1000) }},
		{"one value of 1 MiB", 32, 0, func(ctx context.Context, a *attacker) error { return a.put(ctx, 1, 1<<20) }},
		{"many small records under a long name", 32, 0, func(ctx context.Context, a *attacker) error {
			records := slices.Repeat([]client.Record{{Body: a.large[:40]}}, 1000)
			_, err := a.cl.Append(ctx, fmt.Sprintf("%01000d", mrand.IntN(1000)), records, client.AppendOptions{})
			return err
		}},
		{"truncations and a Commit of 50,000 keys", 32, 0, func(ctx context.Context, a *attacker) error {
			go func() { _, _ = a.cl.Truncate(ctx, "s", 1) }()
			return a.commit(ctx, 50_000)
		}},
		{"pages that are not read", 32, 0, func(ctx context.Context, a *attacker) error {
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

// start starts the neighbour's callers. rate returns their successful calls a second while the given function runs.
func (n neighbour) start(t *testing.T, a *attacker) (rate func(during func()) float64, stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var callers sync.WaitGroup
	var done atomic.Int64
	for range n.callers {
		callers.Go(func() {
			for ctx.Err() == nil {
				if n.attack(ctx, a) == nil {
					done.Add(1)
				}
			}
		})
	}
	rate = func(during func()) float64 {
		began, before := time.Now(), done.Load()
		during()
		return float64(done.Load()-before) / time.Since(began).Seconds()
	}
	return rate, func() {
		cancel()
		callers.Wait()
	}
}

// neighbourhood is a new cluster with a quiet tenant and a greedy one, which has 20,000 keys.
type neighbourhood struct {
	*proc.Cluster
	quiet  string // its credential
	greedy *attacker
}

// inNeighbourhood runs a measurement on a cluster of its own, if -loads selects it.
func inNeighbourhood(t *testing.T, name string, measure func(*testing.T, neighbourhood)) {
	if !regexp.MustCompile(*neighbourOnly).MatchString(name) {
		return
	}
	t.Run(name, func(t *testing.T) {
		c := newCluster(t, proc.Options{Binary: bin.release})
		quiet, err := c.NewTenant(t.Context(), "quiet")
		must(t, err)
		greedy, err := c.NewTenant(t.Context(), "greedy")
		must(t, err)
		h := neighbourhood{c, quiet, newAttacker(t, c, greedy)}
		must(t, h.greedy.commit(t.Context(), 20_000))
		measure(t, h)
	})
}

// TestNeighbour prints the latency of a quiet tenant's writes with and without a greedy tenant, and the rate of the
// greedy tenant with and without the quiet one, as medians of alternating windows.
func TestNeighbour(t *testing.T) {
	if *neighbourWindows == 0 {
		t.Skip("needs -windows=1 or more: make neighbour")
	}
	rows := []string{fmt.Sprintf("%-42s %10s %10s %6s %12s %12s  %s", "beside a tenant with",
		"p99 alone", "p99 beside", "ratio", "its rate", "paced", "with a quota of a quarter of its rate")}
	for _, n := range neighbours() {
		inNeighbourhood(t, n.name, func(t *testing.T, h neighbourhood) { rows = append(rows, h.measure(t, n)) })
	}
	inNeighbourhood(t, "shares", func(t *testing.T, h neighbourhood) { rows = append(rows, h.shares(t)) })
	for _, row := range rows {
		fmt.Println(row)
	}
}

func (h neighbourhood) measure(t *testing.T, n neighbour) (row string) {
	var alone, beside []time.Duration
	var free, paced []float64
	for range *neighbourWindows {
		alone = append(alone, putsFor(t, h.Cluster, h.quiet, *neighbourWindow))
		rate, stop := n.start(t, h.greedy)
		free = append(free, rate(func() { time.Sleep(neighbourWarmUp) }))
		putsFor(t, h.Cluster, h.quiet, neighbourWarmUp)
		paced = append(paced, rate(func() { beside = append(beside, putsFor(t, h.Cluster, h.quiet, *neighbourWindow)) }))
		stop()
	}
	x, y := middle(alone), middle(beside)
	row = fmt.Sprintf("%-42s %10s %10s %6.1f %10.1f/s %10.1f/s", n.name, x.Round(10*time.Microsecond),
		y.Round(10*time.Microsecond), float64(y)/float64(x), middle(free), middle(paced))
	if n.units > 0 {
		p99, rate := h.besideQuota(t, n, uint64(middle(free)*n.units/4))
		row += fmt.Sprintf("  %s, ratio %.1f, %.1f/s", p99.Round(10*time.Microsecond), float64(p99)/float64(x), rate)
	}
	return row
}

// besideQuota returns the quiet tenant's p99 and the neighbour's rate, while the neighbour's callers exceed a quota.
func (h neighbourhood) besideQuota(t *testing.T, n neighbour, units uint64) (p99 time.Duration, perSecond float64) {
	admin, err := h.Admin(t.Context())
	must(t, err)
	_, err = admin.SetQuota(t.Context(), "greedy", client.QuotaChange{UnitsPerSecond: &units})
	must(t, err)
	rate, stop := n.start(t, h.greedy)
	defer stop()
	time.Sleep(2 * neighbourWarmUp) // for the quota to reach the nodes
	var beside []time.Duration
	perSecond = rate(func() {
		for range *neighbourWindows {
			beside = append(beside, putsFor(t, h.Cluster, h.quiet, *neighbourWindow))
		}
	})
	return middle(beside), perSecond
}

// shares measures two equal tenants with very different numbers of callers.
func (h neighbourhood) shares(t *testing.T) (row string) {
	rateOfFew, stopFew := smallPuts(16).start(t, newAttacker(t, h.Cluster, h.quiet))
	defer stopFew()
	rateOfMany, stopMany := smallPuts(512).start(t, h.greedy)
	defer stopMany()
	time.Sleep(neighbourWarmUp)
	var many float64
	few := rateOfFew(func() {
		many = rateOfMany(func() { time.Sleep(time.Duration(*neighbourWindows) * *neighbourWindow) })
	})
	return fmt.Sprintf("shares of equal tenants: %.0f puts/s with 16 callers, %.0f with 512: %.2f", few, many, few/many)
}

func middle[T time.Duration | float64](values []T) T {
	return slices.Sorted(slices.Values(values))[len(values)/2]
}

// putsFor writes one key after the other during a window and returns the 99th percentile of the latencies. The writes
// come from a process of their own, because a process that runs an attack is slow itself.
func putsFor(t *testing.T, c *proc.Cluster, credential string, window time.Duration) time.Duration {
	t.Helper()
	code, out, errs := vipkv(t, c, credential, "bench", "put", "--callers=1", "--duration="+window.String(), "--json")
	var res struct {
		Runs []struct {
			P99 int64 `json:"p99_us"`
		}
	}
	if err := json.Unmarshal([]byte(out), &res); err != nil || code != 0 || len(res.Runs) != 1 {
		t.Fatalf("bench ended with %d: %s %s", code, out, errs)
	}
	return time.Duration(res.Runs[0].P99) * time.Microsecond
}
