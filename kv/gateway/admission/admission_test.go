package admission

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/authz"
	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

const healthCheck = "/grpc.health.v1.Health/Check"

// names authenticates "admin" and "tenant N". A credential with the prefix "new " must be looked up, which lasts
// until slow is closed.
type names struct{ slow chan struct{} }

func (n names) AuthenticateCached(credential string) (p authz.Principal, err error, ok bool) {
	if strings.HasPrefix(credential, "new ") {
		return authz.Principal{}, nil, false
	}
	if credential == "admin" {
		p, err = authz.NewPrincipal(proto.SystemTenant, authz.RoleAdmin)
		return p, err, true
	}
	var t proto.TenantID
	if _, err := fmt.Sscanf(credential, "tenant %d", &t); err != nil {
		return p, status.Error(codes.Unauthenticated, "who are you?"), true
	}
	p, err = authz.NewPrincipal(t, authz.RoleTenant)
	return p, err, true
}

func (n names) Authenticate(_ context.Context, credential string) (authz.Principal, error) {
	<-n.slow
	p, err, _ := n.AuthenticateCached(strings.TrimPrefix(credential, "new "))
	return p, err
}

func newControl(change func(*Config)) *Control {
	c := DefaultConfig()
	c.Authenticator, c.Logger, c.Registerer = names{}, slog.New(slog.DiscardHandler), prometheus.NewRegistry()
	c.Active = func(context.Context, proto.TenantID) error { return nil }
	if change != nil {
		change(&c)
	}
	return New(c)
}

// One greedy party gets half of a pool. Several get equal shares, and the same amount stays free.
func TestShares(t *testing.T) {
	for _, greedy := range []int{1, 2, 3, 9} {
		p := newPool(amounts{slots: 1000})
		for more := true; more; {
			more = false
			for n := range greedy {
				more = p.take(party{tenant: proto.TenantID(n + 1)}, slots, 1) || more
			}
		}
		for n := range greedy {
			held := p.held[party{tenant: proto.TenantID(n + 1)}].amounts[slots]
			if fair := int64(1000 / (greedy + 1)); held < fair-1 || held > fair+1 {
				t.Errorf("of %d parties one holds %d of 1000", greedy, held)
			}
		}
		if !p.take(party{tenant: 99}, slots, 1) {
			t.Errorf("%d parties keep another one out", greedy)
		}
	}
}

// Tenants that held all places kept out health checks and operators.
func TestTenantsCannotKeepOthersOut(t *testing.T) {
	c := newControl(func(c *Config) { c.RequestsMax = 64 })
	for n := range 64 {
		for c.tenants.take(party{tenant: proto.TenantID(n + 1)}, slots, 1) {
		}
	}
	do := func(method, credential string) error {
		return c.Do(t.Context(), Call{Method: method, Credential: credential},
			func(context.Context, *Share) error { return nil })
	}
	var throttled *rpcerr.ThrottledError
	err := do(vipkvpb.KV_Get_FullMethodName, "tenant 99")
	if !errors.As(rpcerr.Decode(err), &throttled) || throttled.RetryAfterMs == 0 {
		t.Errorf("a tenant's call: %v", err)
	}
	if err := do(healthCheck, ""); err != nil {
		t.Errorf("a health check: %v", err)
	}
	if err := do(vipkvpb.Admin_Status_FullMethodName, "admin"); err != nil {
		t.Errorf("an operator's call: %v", err)
	}
}

// Only operators see the causes of internal errors, because their text may contain addresses of nodes.
func TestCausesStayInside(t *testing.T) {
	c := newControl(nil)
	const address = "10.0.0.7:7401"
	cause := errors.New("dial " + address)
	for _, failure := range []error{
		cause, status.Error(codes.Unavailable, cause.Error()), status.Error(codes.DeadlineExceeded, cause.Error()),
		fmt.Errorf("%w: %v", rpcerr.Throttled("credentials cannot be checked now", time.Second), cause),
	} {
		for who, method := range map[string]string{
			"": healthCheck, "tenant 1": vipkvpb.KV_Get_FullMethodName, "admin": vipkvpb.Admin_Status_FullMethodName,
		} {
			err := c.Do(t.Context(), Call{Method: method, Credential: who}, func(context.Context, *Share) error { return failure })
			if status.Code(err) != status.Code(rpcerr.Encode(failure)) {
				t.Errorf("%q got %v for %v", who, err, failure)
			}
			if told := strings.Contains(err.Error(), address); told != (who == "admin") {
				t.Errorf("%q is told %q", who, err)
			}
		}
	}
}

// end is one side of a pipe, with an address.
type end struct {
	net.Conn
	addr string
}

func (e end) RemoteAddr() net.Addr {
	a, err := net.ResolveTCPAddr("tcp", e.addr)
	if err != nil {
		panic(err)
	}
	return a
}

// connect opens a connection to the control.
func connect(c *Control, addr string) (ours net.Conn, theirs *Connection) {
	ours, other := net.Pipe()
	return ours, c.connect(end{other, addr})
}

// A tenant can have a pipe on each of its connections. A pipe takes no place of a call.
func TestPipesTakeNoOtherResource(t *testing.T) {
	c := newControl(func(cfg *Config) { cfg.ConnectionsMax, cfg.RequestsMax = 8, 2 })
	open := func(from *Connection, work Work) error {
		return c.Do(t.Context(), Call{Method: vipkvpb.Pipe_Connect_FullMethodName, Credential: "tenant 1",
			From: from, Stream: true}, work)
	}
	var nested func(left int) error
	nested = func(left int) error { // opens a connection and a pipe on it, while the others are open
		_, n := connect(c, "10.0.0.1:5")
		return open(n, func(ctx context.Context, _ *Share) error {
			if left > 1 {
				return nested(left - 1)
			}
			if err := open(n, func(context.Context, *Share) error { return nil }); err == nil {
				t.Error("the tenant has more pipes than its share")
			}
			return c.Do(ctx, Call{Method: vipkvpb.KV_Get_FullMethodName, Credential: "tenant 1", From: n},
				func(context.Context, *Share) error { return nil })
		})
	}
	if err := nested(4); err != nil {
		t.Error(err)
	}
}

// 4,096 pipes of one tenant could hold 260 MB that were not charged: the data that waits for a node to read it.
func TestPipesOfOneTenantAreFew(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newControl(nil)
		ctx, cancel := context.WithCancel(t.Context())
		var open atomic.Int64
		_, from := connect(c, "10.0.0.1:5")
		for range 5000 {
			go c.Do(ctx, Call{Method: vipkvpb.Pipe_Connect_FullMethodName, Credential: "tenant 1",
				From: from, Stream: true}, func(ctx context.Context, _ *Share) error {
				open.Add(1)
				<-ctx.Done()
				return nil
			})
		}
		synctest.Wait()
		if n := open.Load(); n != tenantPipesMax {
			t.Errorf("the tenant has %d pipes", n)
		}
		cancel()
		synctest.Wait()
	})
}

// A caller without a credential can neither hold more connections than anonymousConnsMax nor keep others of its address
// out.
func TestConnectionsOfStrangers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newControl(nil)
		var all []*Connection
		for i := range anonymousConnsMax {
			_, n := connect(c, fmt.Sprintf("10.0.0.1:%d", 1000+i))
			all = append(all, n)
		}
		for _, addr := range []string{"10.0.0.1:98", "10.0.0.1:99", "10.0.0.2:99"} {
			connect(c, addr)
		}
		if c.trimAnonymous(time.Now()); len(c.mu.connections) != anonymousConnsMax+3 {
			t.Error("a wave from a proxy has lost connections before they could authenticate")
		}
		call := Call{Method: vipkvpb.KV_Get_FullMethodName, Credential: "tenant 1", From: all[0]}
		if err := c.Do(t.Context(), call, func(context.Context, *Share) error { return nil }); err != nil {
			t.Fatal(err)
		}
		time.Sleep(anonymousGrace)
		if c.trimAnonymous(time.Now()); len(c.mu.connections) != anonymousConnsMax+2 {
			t.Errorf("%d connections are left, want all but one", len(c.mu.connections))
		}
		if _, err := all[1].Write([]byte("x")); err == nil {
			t.Error("the oldest stranger did not make way")
		}
		for n := range c.mu.connections {
			_ = n.Close() // frees the pipe
		}
		if len(c.mu.connections)+len(c.mu.anonymous)+len(c.tenants.held) != 0 {
			t.Error("closed connections are still counted")
		}
	})
}

// kept is a connection that counts the calls of Keep.
type kept struct {
	end
	times int
}

func (k *kept) Keep() { k.times++ }

// The node's listener closes old connections without a valid credential when it has too many. So it must learn which
// connections have authenticated.
func TestListenerIsToldWhoAuthenticated(t *testing.T) {
	c := newControl(nil)
	k := &kept{end: end{addr: "10.0.0.1:5"}}
	from := c.connect(k)
	for _, credential := range []string{"", "made up", "tenant 1", "tenant 1"} {
		_ = c.Do(t.Context(), Call{Method: vipkvpb.KV_Get_FullMethodName, Credential: credential, From: from},
			func(context.Context, *Share) error { return nil }) // two are refused
		if want := min(1, len(credential)/len("tenant 1")); k.times != want {
			t.Errorf("after a call as %q the listener was told %d times, want %d", credential, k.times, want)
		}
	}
}

func TestAddresses(t *testing.T) {
	for addr, want := range map[string]string{
		"10.0.0.1:5": "10.0.0.1", "[::ffff:10.0.0.1]:5": "10.0.0.1",
		"[2001:db8:1:2:3:4:5:6]:5": "2001:db8:1:2::/64", "[2001:db8:1:2::9]:7": "2001:db8:1:2::/64",
	} {
		if got := AddressOf(end{addr: addr}.RemoteAddr()); got != want {
			t.Errorf("%s is of %s, want %s", addr, got, want)
		}
	}
}

// Until a call has authenticated, its connection is read slowly, so refused calls cannot pile up in the node.
func TestStrangersAreReadSlowly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newControl(nil)
		client, n := connect(c, "10.0.0.1:5")
		go func() { // ends when the connection is closed
			for {
				if _, err := client.Write(make([]byte, 1<<10)); err != nil {
					return
				}
			}
		}()
		total := 0
		ended := make(chan struct{})
		go func() {
			defer close(ended)
			for buf := make([]byte, 1<<10); ; {
				read, err := n.Read(buf)
				total += read
				if err != nil || total >= 1<<20 {
					return
				}
			}
		}()
		time.Sleep(time.Second)
		synctest.Wait()
		if total < anonymousBurstBytes || total > anonymousBurstBytes+anonymousBytesPerSec+1<<10 {
			t.Errorf("%d bytes were read in a second", total)
		}
		call := Call{Method: vipkvpb.KV_Get_FullMethodName, Credential: "tenant 1", From: n}
		if err := c.Do(t.Context(), call, func(context.Context, *Share) error { return nil }); err != nil {
			t.Fatal(err)
		}
		<-ended
		if total < 1<<20 {
			t.Errorf("%d bytes were read after a call had authenticated", total)
		}
		if err := errors.Join(n.Close(), client.Close()); err != nil {
			t.Error(err)
		}
	})
}

// A client that reads nothing of its answer for StallTimeout loses its connection; one that reads a little keeps it.
func TestStalledAnswers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newControl(nil)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go func() { _ = c.Run(ctx) }() // returns nil
		answers := map[string]*Answer{}
		for _, who := range []string{"reads", "stalls"} {
			_, n := connect(c, "10.0.0.1:5")
			call := Call{Method: vipkvpb.KV_Scan_FullMethodName, Credential: "tenant 1", From: n}
			if err := c.Do(ctx, call, func(_ context.Context, s *Share) (err error) {
				answers[who], err = s.Answer(1 << 20)
				return err
			}); err != nil {
				t.Fatal(err)
			}
		}
		for range 8 {
			time.Sleep(StallTimeout / 4)
			answers["reads"].PartSent()
		}
		if _, held := c.Held(); held != 1<<20+answerOverheadBytes {
			t.Errorf("%d bytes of answers are held", held)
		}
		answers["stalls"].Release()
		answers["reads"].Release()
		answers["reads"].Release()
		if _, held := c.Held(); held != 0 {
			t.Errorf("%d bytes of answers are held when none waits", held)
		}
		if len(c.mu.connections) != 1 {
			t.Errorf("%d connections are left", len(c.mu.connections))
		}
		for n := range c.mu.connections {
			_ = n.Close() // frees the pipe
		}
	})
}

// The calls that wait for a look-up are limited per address. A known credential does not wait behind them.
func TestCallsThatWaitForALookup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		slow := make(chan struct{})
		c := newControl(func(c *Config) { c.Authenticator = names{slow} })
		_, from := connect(c, "10.0.0.1:5")
		_, elsewhere := connect(c, "10.0.0.2:5")
		do := func(credential string, n *Connection) error {
			call := Call{Method: vipkvpb.KV_Get_FullMethodName, Credential: credential, From: n}
			return c.Do(t.Context(), call, func(context.Context, *Share) error { return nil })
		}
		answers := make(chan error, 3000)
		for range cap(answers) {
			go func() { answers <- do("new tenant 1", from) }()
		}
		synctest.Wait()
		if refused := len(answers); refused != cap(answers)-1024 {
			t.Errorf("%d of %d calls were refused", refused, cap(answers))
		}
		if err := do("tenant 2", from); err != nil {
			t.Errorf("a known credential: %v", err)
		}
		go func() { answers <- do("new tenant 3", elsewhere) }()
		synctest.Wait()
		close(slow)
		failed := 0
		for range cap(answers) + 1 {
			if err := <-answers; err != nil {
				failed++
			}
		}
		if failed != cap(answers)-1024 {
			t.Errorf("%d calls failed", failed)
		}
		_, _ = from.Close(), elsewhere.Close() // frees the pipes
	})
}

// After a large answer the next reads of the tenant are charged as much before the work on them begins: a thousand
// reads of large values do not all run only to be refused. Small answers bring the charge down again.
func TestReadsOfLargeValuesAreChargedInAdvance(t *testing.T) {
	c := newControl(nil)
	_, n := connect(c, "10.0.0.1:5")
	defer func() { _ = n.Close() }()
	call := Call{Method: vipkvpb.KV_Get_FullMethodName, Credential: "tenant 1", From: n}
	read := func(answer int) (refused error) {
		return c.Do(t.Context(), call, func(_ context.Context, s *Share) error {
			if err := s.ExpectPredicted(); err != nil {
				return err
			}
			a, err := s.Answer(answer)
			if err == nil {
				a.Release()
			}
			return err
		})
	}
	together := func() (begun int) {
		var nest func(left int)
		nest = func(left int) { // reads in progress at the same time
			_ = c.Do(t.Context(), call, func(_ context.Context, s *Share) error {
				if s.ExpectPredicted() == nil && left > 1 {
					begun++
					nest(left - 1)
				}
				return nil
			})
		}
		nest(1000)
		return begun
	}
	if n := together(); n < 900 {
		t.Errorf("%d reads of small values run at a time", n)
	}
	if err := read(1 << 20); err != nil {
		t.Fatal(err)
	}
	if n := together(); n < 20 || n > 32 {
		t.Errorf("%d reads of large values run at a time", n)
	}
	for range 6 {
		if err := read(100); err != nil {
			t.Fatal(err)
		}
	}
	if n := together(); n < 900 {
		t.Errorf("%d reads run at a time after small answers", n)
	}
}

// A tenant with 32 large Commits at a time took all processors and the log of every node: others waited for seconds.
func TestLargeRequestsTakeTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newControl(nil)
		begun := map[string]*atomic.Int32{"tenant 1": {}, "tenant 2": {}}
		gate := make(chan struct{})
		begin := func(tenant string, size int, want int32) {
			t.Helper()
			go func() {
				call := Call{Method: vipkvpb.KV_Commit_FullMethodName, Credential: tenant}
				err := c.Do(t.Context(), call, func(ctx context.Context, s *Share) error {
					err := errors.Join(s.Receive(size), s.ChargeDecoding(ctx, objects(0)))
					if err != nil {
						return err
					}
					begun[tenant].Add(1)
					<-gate
					return nil
				})
				if err != nil {
					t.Error(err)
				}
			}()
			synctest.Wait()
			if n := begun[tenant].Load(); n != want {
				t.Errorf("%s works on %d requests, want %d", tenant, n, want)
			}
		}
		for i := range int32(5) {
			begin("tenant 1", largeBytes, min(i+1, largeRequestsMax))
		}
		begin("tenant 1", largeBytes-1, largeRequestsMax+1)
		begin("tenant 2", largeBytes, 1)
		close(gate)
		synctest.Wait()
		if n := begun["tenant 1"].Load(); n != 6 {
			t.Errorf("%d requests were executed, want 6", n)
		}
	})
}

// An Append of 10,000 empty records has only 21 KB, so it needed no turn. A node worked on 25 of them at a time.
func TestRequestsWithManyPartsTakeTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, gate := newControl(nil), make(chan struct{})
		var begun atomic.Int32
		for _, size := range []int{largeBytes, 100, 100, 100} {
			go func() {
				call := Call{Method: vipkvpb.KV_Commit_FullMethodName, Credential: "tenant 1"}
				_ = c.Do(t.Context(), call, func(ctx context.Context, s *Share) error {
					err := errors.Join(s.Receive(size), s.ChargeDecoding(ctx, objects(largeObjects)))
					if err == nil {
						begun.Add(1)
					}
					<-gate
					return err
				})
			}()
			synctest.Wait()
		}
		atOnce := begun.Load()
		close(gate)
		synctest.Wait()
		if atOnce != largeRequestsMax || begun.Load() != 4 {
			t.Errorf("%d requests ran at a time, and %d in all", atOnce, begun.Load())
		}
	})
}

// objects returns the argument of Share.ChargeDecoding for a message with n objects.
func objects(n int) func() (int, error) { return func() (int, error) { return n, nil } }
