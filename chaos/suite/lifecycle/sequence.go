package lifecycle

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/vipkv/vipkv/chaos/bubble"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/node"
)

const (
	// history is the cluster's setting. It is short, so that garbage collection has work within a sequence.
	history = 30 * time.Second
	// retryWindow is how long a write can be retried with that history.
	retryWindow = history * 2 / 3
	// patience bounds each call, and most waits for the cluster.
	patience = 2 * time.Minute
	// spread is the time in which all nodes learn of a change to a tenant.
	spread = 5 * time.Second
	// lengthMax ends a sequence early, in virtual time. It is below retention.FirstPass (see sweep).
	lengthMax = 20 * time.Minute
)

// Config selects a sequence.
type Config struct {
	Seed    uint64
	Steps   int       // if not 0, the sequence ends after this many
	Dir     string    // an empty directory, for keyfiles and backups
	Log     io.Writer // gets the steps
	NodeLog io.Writer // gets the logs of the nodes; may be nil
}

// Result describes a sequence that has ended.
type Result struct {
	Nodes   int
	Steps   int            // with the one that has failed
	Virtual time.Duration  // how long it took
	Drawn   map[string]int // by action
	Effects map[string]int // by action: how often it took effect
	Calls   map[string]int // by RPC, such as "KV.Get": how often it succeeded
	Tables  bool           // loaded rows have bypassed the log
	Failure string         // the first difference between the cluster and the model; empty: none
}

// sequence is a cluster, its model, and all that the actions remember between steps. One goroutine owns it.
type sequence struct {
	ctx    context.Context
	cfg    Config
	result Result
	began  time.Time
	rand   *rand.Rand // of the current step
	action string     // of the current step

	cluster *bubble.Cluster
	spare   *site    // the second cluster; may be nil
	peer    []string // the endpoints of the paired cluster, if there is one
	losses  int      // how many clusters have been lost
	stays   []window // in which west has served all tenants
	oldCAs  int      // see addOldCA
	lead    bool     // wrong clocks have left the cluster's time ahead of the calendar
	pooled  bool     // see labelPool
	wire    wire
	root    *client.Client // has the admin credential; all other clients share its connections
	admin   *client.Admin
	clock   *tenant // serves timestamps, so no action touches it

	tenants []*tenant // also the deleted ones
	// marks are timestamps at which the model knows each tenant's state: one before each step, and those around writes.
	marks  []uint64
	serial int // makes values and names unique

	answered     []answered
	messages     []message
	sent         map[recordID]uint64 // the versions at which members have sent their records
	watches      []*watch
	consumers    map[*tenant]*consumer
	passes       map[*client.Client][]*pass // by tenant.client
	devices      []*device
	online       []*onlineDevice
	destinations []*destination
	keyfiles     keyfiles
	swept        time.Duration // the time that sweep has let pass
}

// shape is what a seed decides without a draw, so that the first three seeds have all actions. Three nodes, and a
// sweep, each make a sequence about three times as costly; none has both.
type shape struct {
	nodes     int  // only three nodes merge ranges and fail over
	sweeps    bool // the action sweep lets 40 minutes pass
	wholeDeck bool // see deal
}

func shapeOf(seed uint64) shape {
	sh := shape{nodes: 1, sweeps: seed%6 == 1, wholeDeck: seed <= 3}
	if seed%3 == 0 {
		sh.nodes = 3
	}
	return sh
}

// randOf returns the random numbers of a step. Step 0 deals the deck.
func randOf(seed uint64, step int) *rand.Rand { return rand.New(rand.NewPCG(seed, uint64(step))) }

// failure ends a sequence, as the value of a panic.
type failure string

// Run starts a cluster, plays one sequence on it, and stops it. Call it in a bubble of testing/synctest.
func Run(ctx context.Context, cfg Config) Result {
	s := &sequence{ctx: ctx, cfg: cfg, began: time.Now(), rand: randOf(cfg.Seed, 0), action: "start",
		wire: wire{calls: map[string]int{}}, sent: map[recordID]uint64{}, consumers: map[*tenant]*consumer{},
		passes: map[*client.Client][]*pass{}}
	s.result = Result{Nodes: shapeOf(cfg.Seed).nodes, Drawn: map[string]int{}, Effects: map[string]int{}, Calls: s.wire.calls}
	s.attempt(s.play)
	s.result.Virtual = time.Since(s.began)
	s.attempt(s.closeSecondSite)
	s.attempt(s.closeCluster)
	return s.result
}

// attempt calls f, and records its failure unless there is an earlier one.
func (s *sequence) attempt(f func()) {
	defer func() {
		switch r := recover().(type) {
		case nil:
		case failure:
			if s.logf("FAILED: %s", r); s.result.Failure == "" {
				s.result.Failure = fmt.Sprintf("%s: %s", s.action, r)
			}
		default:
			panic(r)
		}
	}()
	f()
}

func (s *sequence) play() {
	deck := deal(s.rand, shapeOf(s.cfg.Seed).wholeDeck)
	s.start()
	for i, a := range deck {
		if i == s.cfg.Steps && i > 0 || time.Since(s.began)-s.swept > lengthMax {
			break
		}
		s.step(a)
	}
	for _, a := range finale() {
		s.step(a)
	}
}

// step runs one action. Each step has its own random numbers, so a step that goes differently in a replay does not
// change the draws of the later ones.
func (s *sequence) step(a action) {
	s.result.Steps++
	s.rand, s.action = randOf(s.cfg.Seed, s.result.Steps), a.name
	time.Sleep(2 * time.Millisecond) // no two steps append in the same millisecond (see recordID)
	s.marks = append(s.marks, s.now())
	s.result.Drawn[a.name]++
	if a.run(s) {
		s.result.Effects[a.name]++
	}
}

func (s *sequence) start() {
	var err error
	s.cluster, err = bubble.New(s.ctx, s.result.Nodes, bubble.Options{Dir: s.cfg.Dir, Seed: s.cfg.Seed, Log: s.cfg.NodeLog,
		TinyCaches: s.cfg.Seed%3 == 0, Workers: []int{1, 8}[s.cfg.Seed/3%2], Amend: s.labelPool,
		Tune: func(t *node.Tunables) {
			t.History = history
			t.TickInterval, t.HeartbeatInterval = 250*time.Millisecond, time.Second // idle time costs less
		}})
	s.must(err)
	s.connect()
	s.clock = s.create("clock")
	s.create("a")
	s.create("b")
	s.openKeyfiles()
	s.watchAll(s.named("a"))
	s.openDestinations()
}

func (s *sequence) connect() {
	var err error
	s.root, err = s.wire.open(s.ctx, s.cluster)
	s.must(err)
	s.admin = s.root.Admin()
}

func (s *sequence) closeCluster() {
	if s.root != nil {
		s.must(errors.Join(s.root.Close(), s.wire.close()))
	}
	if s.cluster != nil {
		s.must(s.cluster.Close())
	}
}

// logf adds a line to the log of the sequence.
func (s *sequence) logf(format string, args ...any) {
	_, _ = fmt.Fprintf(s.cfg.Log, "%4d %8.3fs %s: %s\n", s.result.Steps, time.Since(s.began).Seconds(), s.action,
		fmt.Sprintf(format, args...)) // the log only explains a result
}

// failf ends the sequence.
func (s *sequence) failf(format string, args ...any) { panic(failure(fmt.Sprintf(format, args...))) }

// must ends the sequence on an error.
func (s *sequence) must(err error) {
	if err != nil {
		s.failf("%v", err)
	}
}

// now returns a timestamp above those of all answered writes, and below those of all later ones.
func (s *sequence) now() uint64 {
	at, err := s.clock.client.Begin(s.ctx)
	s.must(err)
	return at
}

// await calls check twice a second until it returns nil. After the limit, the sequence fails with its last error.
func (s *sequence) await(limit time.Duration, what string, check func() error) {
	for deadline := time.Now().Add(limit); ; time.Sleep(time.Second / 2) {
		err := check()
		if err == nil {
			return
		}
		if time.Now().After(deadline) {
			s.failf("waited %v for %s: %v", limit, what, err)
		}
	}
}

// unless returns nil if ok, and otherwise an error for await that shows a value.
func unless(ok bool, shown any) error {
	if ok {
		return nil
	}
	return errors.New(fmt.Sprint(shown))
}

// oneIn is true once in n draws.
func (s *sequence) oneIn(n int) bool { return s.rand.IntN(n) == 0 }

// between draws a duration from [lo, hi).
func (s *sequence) between(lo, hi time.Duration) time.Duration {
	return lo + time.Duration(s.rand.Int64N(int64(hi-lo)))
}

// unique returns a text that the sequence has not used yet.
func (s *sequence) unique(prefix string) string {
	s.serial++
	return fmt.Sprint(prefix, s.serial)
}

// pick draws an element of a list. It returns the zero value if the list is empty.
func pick[T any](s *sequence, list ...T) (element T) {
	if len(list) == 0 {
		return element
	}
	return list[s.rand.IntN(len(list))]
}

// filter returns the elements for which keep is true, in a new list.
func filter[T any](list []T, keep func(T) bool) []T {
	return slices.DeleteFunc(slices.Clone(list), func(e T) bool { return !keep(e) })
}

// marksIn returns the marks in an interval.
func (s *sequence) marksIn(w window) []uint64 { return filter(s.marks, w.has) }
