package bubble_test

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"math"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/chaos/bubble"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/node"
	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// metered is a cluster of three nodes with the tenant acme.
type metered struct {
	*bubble.Cluster
	t          *testing.T
	admin      *client.Admin
	credential string
	through    [4]*client.Client // clients of acme; through[n] reaches only node n
}

func newMetered(t *testing.T, o bubble.Options) *metered {
	c, err := bubble.New(t.Context(), 3, o)
	must(t, err)
	m := &metered{Cluster: c, t: t}
	m.admin, err = c.Admin(t.Context())
	must(t, err)
	m.credential, err = c.NewTenant(t.Context(), "acme")
	must(t, err)
	for n := 1; n <= 3; n++ {
		o := c.ClientOptions()
		dial, only := o.Dial, o.Endpoints[n-1]
		o.Credential, o.Endpoints = m.credential, []string{only}
		o.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
			if addr != only {
				return nil, errors.New("this client has one node")
			}
			return dial(ctx, addr)
		}
		m.through[n], err = client.Open(t.Context(), o)
		must(t, err)
	}
	return m
}

func (m *metered) close() {
	for _, cl := range m.through[1:] {
		must(m.t, cl.Close())
	}
	must(m.t, m.Close())
}

func (m *metered) setQuota(change client.QuotaChange) {
	m.t.Helper()
	_, err := m.admin.SetQuota(m.t.Context(), "acme", change)
	must(m.t, err)
}

// warnings returns the warnings of the status, which must have no problems.
func (m *metered) warnings() string {
	m.t.Helper()
	s, err := m.Status(m.t.Context())
	if must(m.t, err); len(s.Problems) > 0 {
		m.t.Errorf("problems: %q", s.Problems)
	}
	return strings.Join(s.Warnings, "\n")
}

// failOver cuts the power of the placement driver's node, and returns the other nodes.
func (m *metered) failOver() (others []int) {
	s, err := m.Status(m.t.Context())
	must(m.t, err)
	driver := int(s.PlacementLeaderNode)
	m.PowerLoss(driver)
	return []int{driver%3 + 1, (driver+1)%3 + 1}
}

func (m *metered) usage(name string) (rows []*vipkvpb.Usage) {
	m.t.Helper()
	for row, err := range m.admin.Usage(m.t.Context(), name, time.Time{}, time.Time{}) {
		must(m.t, err)
		rows = append(rows, row)
	}
	return rows
}

// offer puts as fast as the SDK can through the given nodes, and counts the puts that succeed.
func (m *metered) offer(done *atomic.Int64, nodes ...int) (stop func()) {
	ctx, cancel := context.WithCancel(m.t.Context())
	var callers sync.WaitGroup
	for _, n := range nodes {
		for i := range 2 * n { // unequal demands
			callers.Go(func() {
				for ctx.Err() == nil {
					began := time.Now()
					_, err := m.through[n].Put(ctx, fmt.Appendf(nil, "%d/%d", n, i), make([]byte, 4<<10), client.PutOptions{})
					// A caller may lose to the others until a further wait would outlast its timeout of ten seconds.
					_, throttled := errors.AsType[*rpcerr.ThrottledError](err)
					if throttled && ctx.Err() == nil && time.Since(began) < 9*time.Second {
						m.t.Errorf("the SDK did not wait: %v", err)
					} else if err == nil {
						done.Add(4)
					}
				}
			})
		}
	}
	return func() { cancel(); callers.Wait() }
}

func TestQuotaHoldsOverTheCluster(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		const rate = 200
		m := newMetered(t, options(t))
		defer m.close()
		m.setQuota(client.QuotaChange{UnitsPerSecond: new(uint64(rate))})
		var units atomic.Int64
		holds := func(what string, seconds int, meanwhile func()) {
			t.Helper()
			before := units.Load()
			meanwhile()
			time.Sleep(time.Duration(seconds) * time.Second)
			got := float64(units.Load()-before) / float64(seconds)
			if t.Logf("%s: %.1f units a second", what, got); math.Abs(got-rate) > rate/10 {
				t.Errorf("%s: %.1f units a second, want %d within 10 %%", what, got, rate)
			}
		}
		var stop func()
		holds("through one node", 20, func() { stop = m.offer(&units, 2) })
		stop()
		holds("through another", 20, func() { stop = m.offer(&units, 1) })
		stop()
		holds("through three", 20, func() { stop = m.offer(&units, 1, 2, 3) })
		defer func() { stop() }()
		if w := m.warnings(); !strings.Contains(w, "tenant acme uses") || !strings.Contains(w, "200 request units") {
			t.Errorf("warnings: %q", w)
		}
		top, err := m.admin.TopTenants(t.Context(), 0)
		if must(t, err); len(top) != 1 || top[0].Tenant != "acme" || math.Abs(top[0].UnitsPerSecond-rate) > rate/4 {
			t.Errorf("top: %v", top)
		}
		holds("while the driver moves", 20, func() {
			s, err := m.Status(t.Context())
			must(t, err)
			must(t, m.admin.TransferLeader(t.Context(), 1, s.PlacementLeaderNode%3+1))
		})
		holds("while the driver's node loses power", 40, func() { m.failOver() })
	})
}

func TestRefusalNamesTheLimitAndTheWait(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		m := newMetered(t, options(t))
		defer m.close()
		put := func(cl *client.Client, kib int) error {
			_, err := cl.Put(t.Context(), []byte("k"), make([]byte, kib<<10), client.PutOptions{})
			return err
		}
		_, err := m.admin.SetDefaultQuota(t.Context(), client.QuotaChange{UnitsPerSecond: new(uint64(10))})
		must(t, err)
		late, err := m.Tenant(t.Context(), "late")
		must(t, err)
		must(t, errors.Join(put(late, 1000), put(m.through[1], 1000), put(m.through[1], 1000))) // acme is older
		refusal, ok := errors.AsType[*rpcerr.ThrottledError](put(late, 1))
		if !ok || !strings.Contains(refusal.Reason, "10 request units") || math.Abs(float64(refusal.RetryAfterMs)-99_500) > 1000 {
			t.Fatalf("the refusal is %v, want one for 100 s that names the quota", refusal)
		}
		_, err = m.admin.SetQuota(t.Context(), "late", client.QuotaChange{UnitsPerSecond: new(uint64(0))})
		must(t, err)
		time.Sleep(5 * time.Second)
		must(t, errors.Join(put(late, 1000), put(late, 1000)))
	})
}

func TestUsageEqualsAnIndependentCount(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		m := newMetered(t, options(t))
		defer m.close()
		ctx := t.Context()
		var units, requests uint64
		costs := func(price uint64, _ any, err error) {
			t.Helper()
			must(t, err)
			units, requests = units+price, requests+1
		}
		// The prices are those of docs/tenants/quotas.md, worked out by hand.
		work := func(cl *client.Client, stream string) {
			for size, price := range map[int]uint64{0: 1, 1024: 1, 1025: 2, 10_000: 10} {
				w, err := cl.Put(ctx, fmt.Appendf(nil, "k%05d", size), make([]byte, size), client.PutOptions{})
				costs(price, w, err)
			}
			item, err := cl.Get(ctx, []byte("k10000"))
			costs(3, item, err)
			items, _, err := cl.BatchGet(ctx, [][]byte{[]byte("k00000"), []byte("k10000"), []byte("none")}, 0)
			costs(1+3+1, items, err)
			page, err := cl.ScanPage(ctx, client.ScanOptions{}) // 12,049 bytes of values, 24 of keys, and 4 times 64
			costs(4, page, err)
			if _, err = cl.Put(ctx, []byte("k00000"), make([]byte, 2048), client.PutOptions{IfAbsent: true}); err == nil {
				t.Fatal("the condition held")
			}
			costs(2, nil, nil)
			appended, err := cl.Append(ctx, stream, []client.Record{{Body: []byte("a")}, {Body: make([]byte, 5000)}}, client.AppendOptions{})
			costs(1+5, appended, err)
			records, err := cl.Read(ctx, stream, client.ReadOptions{})
			costs(2, records, err)
			w, err := cl.Commit(ctx, client.Transaction{Conditions: []client.Condition{{Key: []byte("none")}},
				Mutations: []client.Mutation{{Key: []byte("k00000"), Delete: true}, {Key: []byte("k01024"), Value: make([]byte, 3000)}}})
			costs(1+1+3, w, err)
		}
		for n := 1; n <= 3; n++ {
			work(m.through[n], fmt.Sprint("s", n))
		}
		must(t, m.Stop(2)) // at once: it has not written its usage yet
		must(t, m.Start(2))
		must(t, m.WaitHealthy(ctx, 3))
		time.Sleep(3 * time.Minute) // the accounts are dropped
		work(m.through[1], "again")
		work(m.through[2], "restarted")
		time.Sleep(10 * time.Second)
		shown, err := m.admin.GetTenant(ctx, "acme")
		must(t, err)
		check := func(rows []*vipkvpb.Usage) {
			t.Helper()
			if len(rows) != 1 || rows[0].Tenant != "acme" || rows[0].Units != units || rows[0].Requests != requests {
				t.Fatalf("usage: %v, want %d units in %d requests", rows, units, requests)
			}
		}
		rows := m.usage("")
		if check(rows); shown.GetStoredBytes() == 0 || rows[0].GetStoredBytes() != shown.GetStoredBytes() {
			t.Errorf("the tenant has %d bytes, and its usage is %v", shown.GetStoredBytes(), rows)
		}
		_, err = m.admin.DeleteTenant(ctx, "acme")
		must(t, err)
		time.Sleep(3 * time.Minute)
		if _, err := m.admin.GetQuota(ctx, "acme"); status.Code(err) != codes.NotFound {
			t.Errorf("the quota of a deleted tenant: %v", err)
		}
		check(m.usage("acme"))
	})
}

func TestFullTenantReadsAndDeletes(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		const valueBytes, limit = 100 << 10, 2000 << 10
		o := options(t)
		o.Tune = func(t *node.Tunables) { t.History = time.Minute }
		m := newMetered(t, o)
		defer m.close()
		ctx := t.Context()
		other, err := m.Tenant(ctx, "other") // shares the range
		must(t, err)
		m.setQuota(client.QuotaChange{StorageBytes: new(uint64(limit))})
		put := func(cl *client.Client, from, to int) (err error) {
			for i := from; i < to && err == nil; i++ {
				value := make([]byte, valueBytes)
				_, _ = rand.Read(value)
				_, err = cl.Put(ctx, fmt.Appendf(nil, "k%02d", i), value, client.PutOptions{})
			}
			time.Sleep(3 * time.Second)
			return err
		}
		stores := func(name string, values int) {
			t.Helper()
			u, err := m.admin.GetQuota(ctx, name)
			if extra := int(u.GetStoredBytes()) - values*valueBytes; err != nil || u.StoredBytes == nil || extra < 0 || extra > 4<<10 {
				t.Fatalf("%s: %v, %v; want the bytes of %d values", name, u, err, values)
			}
		}
		refused := func(cl *client.Client) {
			t.Helper()
			if err := put(cl, 99, 100); status.Code(err) != codes.FailedPrecondition || !strings.Contains(err.Error(), "storage quota") {
				t.Fatalf("a put above the quota: %v", err)
			}
		}
		must(t, errors.Join(put(other, 0, 30), put(m.through[1], 0, 15)))
		if w := m.warnings(); w != "" {
			t.Errorf("at 75 %%: %q", w)
		}
		must(t, put(m.through[1], 15, 17))
		if w := m.warnings(); !strings.Contains(w, "tenant acme uses 85 % of its storage quota") {
			t.Errorf("at 85 %%: %q", w)
		}
		must(t, put(m.through[1], 17, 20))
		refused(m.through[3])
		_, err = m.SplitAndWait(ctx, "acme", []byte("k05"))
		must(t, err)
		survivors := m.failOver()
		for range 5 {
			refused(m.through[survivors[0]])
		}
		stores("acme", 20)
		stores("other", 30)
		acme := m.through[survivors[1]]
		for i := range 10 {
			_, getErr := acme.Get(ctx, fmt.Appendf(nil, "k%02d", i))
			_, err := acme.Delete(ctx, fmt.Appendf(nil, "k%02d", i), client.DeleteOptions{})
			must(t, errors.Join(getErr, err))
		}
		time.Sleep(90 * time.Second) // the history expires
		stores("acme", 10)
		stores("other", 30)
		must(t, put(acme, 0, 1))
	})
}
