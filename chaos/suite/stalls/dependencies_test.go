package stalls

import (
	"context"
	"crypto/rand"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/vipkv/vipkv/chaos/bubble"
	"github.com/vipkv/vipkv/chaos/bubble/bubbletest"
	"github.com/vipkv/vipkv/kv/backup"
	"github.com/vipkv/vipkv/kv/backup/archive"
	"github.com/vipkv/vipkv/kv/backup/store"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/node"
	"github.com/vipkv/vipkv/kv/operate/sites"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/raftstore/engine/faultfs"
)

// delays returns how long a thing takes in each mode; see valve.close.
func delays() map[string]time.Duration {
	return map[string]time.Duration{"hangs": 0, "slow": 3 * time.Second}
}

// background runs f until the result is called.
func background(t *testing.T, f func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { f(ctx) })
	return func() { cancel(); running.Wait() }
}

// The file is stuck on all nodes at once.
func TestFileBesideTheStore(t *testing.T) {
	for _, file := range []string{node.AuditDir, "calls.jsonl"} {
		t.Run(file, func(t *testing.T) {
			bubbletest.Run(t, func(t *testing.T) {
				var disk valve
				var full atomic.Bool
				defer disk.open()
				w := newWorld(t, 3, promptVirtual, func(_ int, cfg *node.Config) {
					cfg.FS = faultfs.InjectFS(cfg.FS, faultfs.FaultRule{Ops: faultfs.FaultWrite | faultfs.FaultSync | faultfs.FaultCreate | faultfs.FaultOpen,
						Path: file, Err: syscall.ENOSPC, Active: func() bool { disk.pass(); return full.Load() }})
				})
				create := w.calls["new tenant"]
				if file == node.AuditDir {
					delete(w.calls, "new tenant") // a change waits for its record
				}
				w.calls["logged call"] = func(ctx context.Context) error {
					for n := range w.options.Endpoints { // each node logs the refusal
						o := w.options
						o.Endpoints = o.Endpoints[n : n+1]
						c, err := client.Open(ctx, o)
						if err != nil {
							return err
						}
						_, _ = c.Admin().Status(ctx)
						_, _ = c.GetAt(ctx, []byte("a"), 1)
						_ = c.Close()
					}
					return nil
				}
				for mode, delay := range delays() {
					disk.close(delay)
					w.unaffected(mode, 15*time.Second)
					if !disk.open() {
						t.Errorf("void: nothing was written while the file %s", mode)
					}
				}
				full.Store(true)
				w.unaffected("the disk is full", 6*time.Second)
				if err := create(t.Context()); (err != nil) != (file == node.AuditDir) {
					t.Errorf("a change of the cluster: %v", err)
				}
				full.Store(false)
				disk.close(0)
				w.wait(65 * time.Second) // a failed write is repeated within a minute
				began := time.Now()
				if err := w.cluster.Stop(victim); err == nil || !strings.Contains(err.Error(), ".Log.Run") || time.Since(began) >= 20*time.Second {
					t.Errorf("the stop took %v: %v", time.Since(began), err)
				}
			})
		})
	}
}

// valvedNetwork has a valve before each new connection, where a real node looks its peer's name up.
type valvedNetwork struct {
	node.Network
	names *valve
}

func (n valvedNetwork) Dial(ctx context.Context, addr string) (net.Conn, error) {
	if err := n.names.passUnless(ctx); err != nil {
		return nil, err
	}
	return n.Network.Dial(ctx, addr)
}

// This is worse than an outage of DNS, in which nodes use the last answer (TestNameService).
func TestNodeCannotOpenConnections(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		var names valve
		defer names.open()
		w := newWorld(t, 3, promptVirtual, func(n int, cfg *node.Config) {
			if n == victim {
				cfg.Net = valvedNetwork{cfg.Net, &names}
			}
		})
		for mode, delay := range delays() {
			w.lead(victim, victim)
			names.close(delay)
			w.unaffected("the look-up "+mode, 6*time.Second)
			must(t, w.cluster.Stop(2))
			must(t, w.cluster.Start(2))
			w.expect("a peer restarts while the look-up "+mode, recovery, 10*time.Second, w.supervise)
			if w.expectNoStall(mode); !names.open() {
				t.Error("void: the node has not tried to connect")
			}
			must(t, w.cluster.WaitHealthy(t.Context(), 3))
		}
	})
}

type valvedStore struct {
	store.Store
	puts *valve
	full *atomic.Bool
}

func (s valvedStore) Put(ctx context.Context, name string, data []byte) error {
	if len(data) > 64<<10 { // the job has begun, and reads from the cluster
		if s.puts.pass(); s.full.Load() {
			return syscall.ENOSPC
		}
	}
	return s.Store.Put(ctx, name, data)
}

// fill writes 16 MiB that do not compress, with keys that begin with "ab".
func (w *world) fill() {
	for range 64 {
		sure(w.acme.Put(w.t.Context(), w.fresh("ab"), noise(256<<10), client.PutOptions{}))(w.t)
	}
}

func noise(n int) []byte {
	b := make([]byte, n)
	_, _ = rand.Read(b) // never fails
	return b
}

func TestObjectStore(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		w := newWorld(t, 3, promptVirtual, nil)
		w.fill()
		objects := valvedStore{sure(store.Open(t.Context(), "dir:"+t.TempDir(), store.Options{}))(t), &valve{}, &atomic.Bool{}}
		modes := delays()
		modes["is full"] = time.Second
		for mode, delay := range modes {
			objects.puts.close(delay)
			objects.full.Store(mode == "is full")
			stop := background(t, func(ctx context.Context) {
				_, err := backup.NewJob(backup.Config{Admin: w.admin, Archive: archive.New(objects), FullAfter: 100, Hold: time.Hour}).Run(ctx, true)
				t.Logf("the store %s: %v", mode, err)
			})
			w.unaffected("the store "+mode, 15*time.Second)
			if !objects.puts.open() {
				t.Errorf("void: nothing was written while the store %s", mode)
			}
			stop()
		}
	})
}

func TestStandby(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		w := newWorld(t, 3, promptVirtual, nil)
		c := w.cluster
		standby := sure(bubble.New(t.Context(), 1, bubble.Options{Dir: t.TempDir(), Neighbor: c, Workers: 1}))(t)
		closeAtEnd(t, standby, promptVirtual)
		other := sure(standby.Admin(t.Context()))(t)
		must(t, sites.Pair(t.Context(), sites.Site{Name: "east", Admin: w.admin}, sites.Site{Name: "west", Admin: other}))
		sure(w.admin.AddStandby(t.Context(), &vipkvpb.AddStandbyRequest{Tenants: &vipkvpb.TenantChoice{Name: "acme"}}))(t)
		w.wait(30 * time.Second)
		sure(sites.Verify(t.Context(), other, "acme", nil))(t)
		for mode, fault := range map[string]func(from, to string){
			"hangs": c.Net.Cut, "is slow": func(from, to string) { c.Net.Delay(from, to, 2*time.Second) },
		} {
			for n := 1; n <= 3; n++ {
				fault(c.Addr(n), standby.Addr(1))
				fault(standby.Addr(1), c.Addr(n))
			}
			w.unaffected("the standby "+mode, 30*time.Second)
			c.Net.HealAll()
		}
	})
}

// deafConn has a valve before each read.
type deafConn struct {
	net.Conn
	reads *valve
}

func (c deafConn) Read(b []byte) (int, error) {
	c.reads.pass()
	return c.Conn.Read(b)
}

// The client has the credential of all other calls, and asks for large pages and for all changes.
func TestClientThatDoesNotRead(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		w := newWorld(t, 3, promptVirtual, nil)
		w.fill()
		for mode, delay := range delays() {
			var reads valve
			o := w.options
			o.Timeout, o.AttemptTimeout = time.Minute, time.Minute
			o.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
				conn, err := w.options.Dial(ctx, addr)
				if err != nil {
					return nil, err
				}
				return deafConn{conn, &reads}, nil
			}
			deaf := w.open(o)
			must(t, putAndGet(t.Context(), deaf, []byte("a")))
			stop := background(t, func(ctx context.Context) {
				var calls sync.WaitGroup
				defer calls.Wait()
				calls.Go(func() {
					for _, err := range deaf.Watch(ctx, client.KeySpan(nil, nil), client.WatchOptions{InitialState: true}) {
						if err != nil {
							return
						}
					}
				})
				time.Sleep(time.Millisecond)
				reads.close(delay)
				for range 32 {
					calls.Go(func() { _, _ = deaf.ScanPage(ctx, client.ScanOptions{Start: []byte("ab")}) })
				}
			})
			w.unaffected("a client "+mode, 45*time.Second)
			if !reads.open() {
				t.Error("void: the client has not tried to read")
			}
			stop()
		}
	})
}

// Two of five nodes lose their power. Some ranges keep their quorum, and the same client goes on calling one that does not.
func TestRangeWithoutQuorum(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		w := newWorld(t, 5, promptVirtual, nil)
		keys := rangeKeys()
		for i := range 9 {
			keys = append(keys, fmt.Appendf(nil, "d%d", i))
		}
		sure(w.SplitAndWait(t.Context(), "acme", keys[3:]...))(t)
		w.wait(time.Minute) // the replicas are spread
		down, lost, healthy := w.pairThatLosesARange(keys)
		clear(w.calls)
		for _, key := range healthy {
			w.calls["key "+string(key)] = func(ctx context.Context) error { return putAndGet(ctx, w.acme, key) }
		}
		w.unaffected("nothing is stuck", 5*time.Second)
		w.cluster.PowerLoss(down[:]...)
		var succeeded atomic.Bool
		defer background(t, func(ctx context.Context) {
			var calls sync.WaitGroup
			for ; ctx.Err() == nil; time.Sleep(time.Second / 500) { // within one timeout, these would fill all its connections
				calls.Go(func() {
					if _, err := w.acme.Put(ctx, fmt.Appendf(nil, "%s/%s", lost, w.fresh("")), nil, client.PutOptions{}); err == nil {
						succeeded.Store(true)
					}
				})
			}
			calls.Wait()
		})()
		w.expect("a range has no quorum", recovery, 10*time.Second, func() {})
		if succeeded.Load() {
			t.Error("void: the range has a quorum")
		}
	})
}

// pairThatLosesARange returns two nodes without which the system range and the healthy keys have a quorum, but the lost key has none.
// keys are the starts of the last ranges.
func (w *world) pairThatLosesARange(keys [][]byte) (down [2]int, lost []byte, healthy [][]byte) {
	ranges := sure(w.Ranges(w.t.Context()))(w.t)
	for pair := range 5 * 5 {
		down, lost, healthy = [2]int{pair/5 + 1, pair%5 + 1}, nil, nil
		loses := func(r *vipkvpb.RangeInfo) bool {
			left := slices.DeleteFunc(slices.Clone(r.Replicas), func(p *vipkvpb.ReplicaInfo) bool { return slices.Contains(down[:], int(p.StoreId)) })
			return 2*len(left) <= len(r.Replicas)
		}
		for i, r := range ranges[len(ranges)-len(keys):] {
			if loses(r) {
				lost = keys[i]
			} else {
				healthy = append(healthy, keys[i])
			}
		}
		if !loses(ranges[0]) && lost != nil && len(healthy) >= 3 {
			return down, lost, healthy
		}
	}
	w.t.Fatalf("void: no two nodes hold a quorum of only some ranges: %v", ranges)
	return down, nil, nil
}
