package stalls

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/vipkv/vipkv/chaos/observe"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

const (
	// recovery is the time after which calls have their latency back if a node has to make way.
	recovery = 10 * time.Second
	// A call is prompt if it takes less than these.
	promptVirtual, promptReal = 500 * time.Millisecond, 3 * time.Second
	// stepTime is the time between two calls.
	stepTime = 200 * time.Millisecond
	// patience is how long a test in real time repeats what a busy machine may have spoilt.
	patience = 3 * time.Minute
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func sure[T any](v T, err error) func(*testing.T) T {
	return func(t *testing.T) T {
		t.Helper()
		must(t, err)
		return v
	}
}

func errorOf[T any](_ T, err error) error { return err }

// traffic is what the users of a cluster do. The tenant acme has the keys a, b and c in three ranges.
type traffic struct {
	*observe.View
	t       *testing.T
	options client.Options // with acme's credential
	acme    *client.Client
	admin   *client.Admin
	prompt  time.Duration
	calls   map[string]func(context.Context) error // by kind
	serial  atomic.Int64
	cluster observe.Cluster
	running atomic.Pointer[[]string] // the endpoints of the nodes that run
}

func rangeKeys() [][]byte { return [][]byte{[]byte("a"), []byte("b"), []byte("c")} }

func newTraffic(t *testing.T, v *observe.View, c observe.Cluster, prompt time.Duration) *traffic {
	o := c.ClientOptions()
	o.Credential = sure(v.NewTenant(t.Context(), "acme"))(t)
	o.TraceParent = func(context.Context) string { return "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01" }
	f := &traffic{View: v, cluster: c, t: t, options: o, prompt: prompt, admin: sure(v.Admin(t.Context()))(t)}
	f.acme = f.open(o)
	f.persist(func() error { return errorOf(v.SplitAndWait(t.Context(), "acme", rangeKeys()...)) })
	f.calls = map[string]func(context.Context) error{
		"transaction": f.commit, "watch": f.watch, "new connection": f.connect, "new tenant": f.createTenant,
		"append": func(ctx context.Context) error {
			return errorOf(f.acme.Append(ctx, "room", []client.Record{{Body: []byte("hello")}}, client.AppendOptions{}))
		},
		"status": func(ctx context.Context) error { return errorOf(f.admin.Status(ctx)) },
	}
	for _, key := range rangeKeys() {
		f.calls["key "+string(key)] = func(ctx context.Context) error { return putAndGet(ctx, f.acme, key) }
	}
	return f
}

func (f *traffic) open(o client.Options) *client.Client {
	c := sure(client.Open(f.t.Context(), o))(f.t)
	f.t.Cleanup(func() { must(f.t, c.Close()) })
	return c
}

func putAndGet(ctx context.Context, c *client.Client, key []byte) error {
	if _, err := c.Put(ctx, key, []byte("v"), client.PutOptions{}); err != nil {
		return err
	}
	return errorOf(c.Get(ctx, key))
}

func (f *traffic) fresh(prefix string) []byte {
	return fmt.Appendf(nil, "%s%d", prefix, f.serial.Add(1))
}

func (f *traffic) commit(ctx context.Context) error {
	var tx client.Transaction
	for _, key := range rangeKeys() {
		tx.Mutations = append(tx.Mutations, client.Mutation{Key: f.fresh(string(key)), Value: key})
	}
	return errorOf(f.acme.Commit(ctx, tx))
}

// watch opens a watch, and waits until it has delivered a later write.
func (f *traffic) watch(ctx context.Context) error {
	key, written := append(f.fresh("a"), '/'), false
	for batch, err := range f.acme.Watch(ctx, client.KeyPrefix(key), client.WatchOptions{}) {
		if err == nil && !written {
			written, err = true, errorOf(f.acme.Put(ctx, key, key, client.PutOptions{}))
		}
		if err != nil || len(batch.Changes) > 0 {
			return err
		}
	}
	return errors.Join(errors.New("the watch has ended"), ctx.Err())
}

// connect leaves out the nodes without power, each of which would cost a new client a second.
func (f *traffic) connect(ctx context.Context) error {
	o := f.options
	o.Endpoints = *f.running.Load()
	c, err := client.Open(ctx, o)
	if err != nil {
		return err
	}
	return errors.Join(putAndGet(ctx, c, []byte("a")), c.Close())
}

func (f *traffic) createTenant(ctx context.Context) error {
	_, credential, err := f.admin.CreateTenant(ctx, string(f.fresh("tenant")))
	if err != nil {
		return err
	}
	return putAndGet(ctx, f.acme.WithCredential(credential), []byte("k"))
}

// expect begins a call of each kind every two seconds, for the time grace+length. Those that begin after grace must be prompt.
// meanwhile is called five times a second.
func (f *traffic) expect(outage string, grace, length time.Duration, meanwhile func()) {
	f.t.Helper()
	f.report(outage, f.offer(grace, length, meanwhile))
}

// expectOf is expect in real time, for an outage that lasts from begin until end.
//
// A busy machine delays calls too, but not always the same ones. So the whole outage is repeated, and a kind fails only if it is
// late in each repetition. To pass, a kind must have been prompt from the end of one outage's grace on.
func (f *traffic) expectOf(outage string, grace, length time.Duration, meanwhile func(), begin func() (end func())) {
	f.t.Helper()
	play := func() map[string]string {
		defer begin()()
		return f.offer(grace, length, meanwhile)
	}
	faults := play()
	for end := time.Now().Add(patience); len(faults) > 0 && time.Now().Before(end); {
		f.t.Logf("%s: repeating for %v", outage, faults)
		again := play()
		maps.DeleteFunc(faults, func(kind, _ string) bool { return again[kind] == "" })
	}
	f.report(outage, faults)
}

func (f *traffic) report(outage string, faults map[string]string) {
	f.t.Helper()
	for kind, fault := range faults {
		f.t.Errorf("%s: %s: %s", outage, kind, fault)
	}
}

// offer makes the calls of expect once, and returns the last fault of each kind.
func (f *traffic) offer(grace, length time.Duration, meanwhile func()) map[string]string {
	var running sync.WaitGroup
	var mu sync.Mutex
	faults := map[string]string{}
	began := time.Now()
	for step := 0; time.Duration(step)*stepTime < grace+length; step++ { // counted, so that a pause skips no kind
		var endpoints []string
		for i, e := range f.options.Endpoints {
			if f.cluster.Running(i + 1) {
				endpoints = append(endpoints, e)
			}
		}
		f.running.Store(&endpoints)
		for i, kind := range slices.Sorted(maps.Keys(f.calls)) {
			if call := f.calls[kind]; i%10 == step%10 {
				running.Go(func() {
					ctx, cancel := context.WithTimeout(f.t.Context(), 2*promptReal)
					defer cancel()
					at := time.Since(began)
					err := call(ctx)
					if took := time.Since(began) - at; at >= grace && (err != nil || took > f.prompt) {
						mu.Lock()
						defer mu.Unlock()
						faults[kind] = fmt.Sprintf("began after %v, and took %v: %v", at.Round(time.Second), took.Round(time.Millisecond), err)
					}
				})
			}
		}
		time.Sleep(stepTime)
		meanwhile()
	}
	var ended atomic.Bool
	go func() { running.Wait(); ended.Store(true) }()
	for ; !ended.Load(); meanwhile() {
		time.Sleep(stepTime)
	}
	return faults
}

// persist requires that a step of a test succeeds. In real time, it may take several attempts.
func (f *traffic) persist(step func() error) {
	f.t.Helper()
	err := step()
	for end := time.Now().Add(patience); f.prompt == promptReal && err != nil && time.Now().Before(end); err = step() {
		time.Sleep(stepTime)
	}
	must(f.t, err)
}

// lead makes one node lead the system range, and another one, or the same, the range of the key a.
func (f *traffic) lead(system, data int) {
	f.t.Helper()
	must(f.t, f.WaitRanges(f.t.Context(), patience, "move the leaders", func(ranges observe.Ranges) (reason string) {
		for r, n := range map[*vipkvpb.RangeInfo]int{ranges[0]: system, ranges[len(ranges)-3]: data} {
			if r.LeaderStore != uint64(n) {
				reason = fmt.Sprintf("range %d: %v", r.Id, f.admin.TransferLeader(f.t.Context(), r.Id, uint64(n)))
			}
		}
		return reason
	}))
}

func (f *traffic) systemRange() *vipkvpb.RangeInfo {
	f.t.Helper()
	return sure(f.admin.GetRange(f.t.Context(), uint64(proto.SystemRange)))(f.t)
}
