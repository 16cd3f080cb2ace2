package dial

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"time"
)

const (
	// namesMax bounds the names whose addresses a Dialer remembers. At the limit, it forgets all.
	namesMax = 4096
	// freshWait is how long after the start of a look-up callers begin to use the name's previous addresses.
	freshWait = 200 * time.Millisecond
	// nextAddressAfter is how long an address may stay silent before the next one of the name is tried too (RFC 8305).
	nextAddressAfter = 250 * time.Millisecond
)

// lookUpFunc returns the IP addresses of a host, at least one. It must return when ctx ends.
type lookUpFunc func(ctx context.Context, host string) ([]string, error)

// name is what a Dialer knows about a host name. Dialer.mu guards all fields.
type name struct {
	addrs   []string      // from the last answer; nil: none yet, or the name does not exist
	err     error         // of the last look-up
	pending chan struct{} // closed when the look-up in progress ends; nil: there is none
	began   time.Time     // when that look-up began
}

// NewOver returns a Dialer for another network than the operating system's. It must be closed.
func NewOver(lookUp func(ctx context.Context, host string) ([]string, error), connect Func) *Dialer {
	d := New()
	d.lookUp, d.connect = lookUp, connect
	return d
}

// TCP connects directly to addr, whatever the proxy variables say. If the host has several addresses, the first to
// accept wins. Those that were passed to Avoid are tried last.
func (d *Dialer) TCP(ctx context.Context, addr string) (net.Conn, error) {
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		return nil, err
	}
	ips, err := d.LookUp(ctx, host)
	if err != nil {
		return nil, err
	}
	ips = slices.Clone(ips)
	d.mu.Lock()
	slices.SortStableFunc(ips, func(a, b string) int {
		return d.mu.avoided[net.JoinHostPort(a, port)].Compare(d.mu.avoided[net.JoinHostPort(b, port)])
	})
	d.mu.Unlock()
	return firstOf(ctx, len(ips), nextAddressAfter, func(ctx context.Context, i int) (net.Conn, error) {
		return d.connect(ctx, net.JoinHostPort(ips[i], port))
	}, func(surplus net.Conn) { _ = surplus.Close() })
}

// Avoid makes a connection's remote address the last one that TCP tries, because its server accepts but does not work.
func (d *Dialer) Avoid(remote net.Addr) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if len(d.mu.avoided) >= namesMax {
		clear(d.mu.avoided)
	}
	d.mu.avoided[fmt.Sprint(remote)] = time.Now()
}

// LookUp returns the IP addresses of a host. It asks the name service each time, because addresses change. If the name
// service is slow or fails, LookUp returns its previous answer, if any. An outdated address is harmless, because the
// handshake proves who answers there. The look-up continues after ctx has ended, and serves later calls.
func (d *Dialer) LookUp(ctx context.Context, host string) ([]string, error) {
	if _, err := netip.ParseAddr(host); err == nil || host == "" {
		return []string{host}, nil
	}
	d.mu.Lock()
	n := d.mu.names[host]
	if n == nil {
		if len(d.mu.names) >= namesMax {
			clear(d.mu.names)
		}
		n = &name{}
		d.mu.names[host] = n
	}
	if n.pending == nil {
		if !d.startLocked(func() { d.refresh(host, n) }) {
			d.mu.Unlock()
			return nil, net.ErrClosed
		}
		n.pending, n.began = make(chan struct{}), time.Now()
	}
	pending := n.pending
	var usePrevious <-chan time.Time
	if n.addrs != nil {
		usePrevious = time.After(freshWait - time.Since(n.began))
	}
	d.mu.Unlock()
	select {
	case <-pending:
	case <-usePrevious:
	case <-ctx.Done():
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if n.addrs != nil {
		return n.addrs, nil
	}
	return nil, cmp.Or(n.err, fmt.Errorf("lookup %s: the name service has not answered yet", host))
}

// refresh looks a name up, and stores the result.
func (d *Dialer) refresh(host string, n *name) {
	ctx, cancel := context.WithTimeout(d.closed, patience)
	defer cancel()
	addrs, err := d.lookUp(ctx, host)
	d.mu.Lock()
	defer d.mu.Unlock()
	var dnsErr *net.DNSError
	if n.err = err; err == nil || errors.As(err, &dnsErr) && dnsErr.IsNotFound {
		n.addrs = addrs
	}
	close(n.pending)
	n.pending = nil
}

// lookUpHost is the lookUpFunc of the operating system's configuration.
//
// Go's resolver drops an answer that takes longer than the timeout of resolv.conf, 5 s by default. That is just what a
// forwarding name server needs while its own first server is down. So if a look-up is slow, a second one begins, which
// waits for answers until the first one ends. Only the first one moves on from a silent server to the next.
func lookUpHost(ctx context.Context, host string) ([]string, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	patient := &net.Resolver{PreferGo: true, Dial: func(query context.Context, network, addr string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(query, network, addr)
		udp, ok := conn.(*net.UDPConn)
		if !ok {
			return conn, err
		}
		context.AfterFunc(ctx, func() { _ = udp.Close() })
		return withoutDeadline{udp}, nil
	}}
	type answer struct {
		addrs []string
		err   error
	}
	a, err := firstOf(ctx, 2, tryTimeout, func(ctx context.Context, i int) (answer, error) {
		ips, err := []*net.Resolver{net.DefaultResolver, patient}[i].LookupIPAddr(ctx, host)
		if err != nil && i > 0 {
			return answer{}, err // only an error of the first look-up is final
		}
		a := answer{err: err}
		for _, ip := range ips {
			a.addrs = append(a.addrs, ip.String())
		}
		return a, nil
	}, func(answer) {})
	return a.addrs, cmp.Or(err, a.err)
}

// withoutDeadline is a connection to a name server that ignores the resolver's timeout.
type withoutDeadline struct{ *net.UDPConn }

// SetDeadline implements net.Conn.
func (withoutDeadline) SetDeadline(time.Time) error { return nil }

// firstOf calls f for 0 to n-1, and returns the first result without an error, or else the first error. Each call
// begins when an earlier one has failed, or after the given delay. firstOf cancels the remaining calls, waits for them,
// and passes their results to discard.
func firstOf[T any](
	ctx context.Context, n int, delay time.Duration, f func(context.Context, int) (T, error), discard func(T),
) (first T, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	type result struct {
		value T
		err   error
	}
	results := make(chan result)
	found := false
	for next, running := 0, 0; ; {
		var startNext <-chan time.Time
		if next < n && (next == 0 || ctx.Err() == nil) {
			go func(i int) { // ends with ctx
				value, err := f(ctx, i)
				results <- result{value, err}
			}(next)
			next, running, startNext = next+1, running+1, time.After(delay)
		}
		if running == 0 {
			return first, err
		}
		select {
		case <-startNext:
		case r := <-results:
			running--
			switch {
			case r.err == nil && found:
				discard(r.value)
			case r.err == nil:
				first, err, found = r.value, nil, true
				cancel()
			case !found:
				err = cmp.Or(err, r.err)
			}
		}
	}
}
