package netns

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"slices"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/vipkv/vipkv/chaos/host/sandbox"
)

// packetMax is the size of the largest packet that a device returns.
const packetMax = 1 << 16

// Network connects hosts through a router. Set, Cut, Watch and the methods for counters are safe for concurrent use.
// AddHost must not run concurrently with AddHost, SetAll, HealAll, Enter, Do or Close, because no lock guards the hosts
// and namespaces.
type Network struct {
	router     *router
	readers    sync.WaitGroup // one goroutine for each TUN device
	hosts      []Host
	namespaces map[Host]*os.File // open files that keep the namespaces alive
	tuns       []*os.File
}

// New creates a network with the host Clients, which uses the network namespace of the calling program's sandbox.
// seed initializes the random source for Link.Loss, Link.Duplicate and Link.Jitter.
func New(seed uint64) (*Network, error) {
	if err := sandbox.Missing(); err != nil {
		return nil, err
	}
	n := &Network{router: newRouter(seed), namespaces: map[Host]*os.File{}}
	return n, n.attach(Clients)
}

// Addr returns the address of a host.
func (n *Network) Addr(h Host) netip.Addr { return netip.AddrFrom4([4]byte{10, 77, 0, byte(h)}) }

// AddHost creates a host with a namespace of its own. Valid numbers are 1 to Clients-1.
func (n *Network) AddHost(h Host) error {
	if h < 1 || h >= Clients || slices.Contains(n.hosts, h) {
		return fmt.Errorf("cannot add host %d: its number is in use or out of range", h)
	}
	return sandbox.InThread(func() error {
		if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
			return fmt.Errorf("make a network namespace: %w", err)
		}
		ns, err := os.Open("/proc/thread-self/ns/net")
		if err != nil {
			return err
		}
		n.namespaces[h] = ns
		return cmp.Or(bringUp("lo"), n.attach(h))
	})
}

// attach connects the calling thread's namespace to the router, as host h.
func (n *Network) attach(h Host) error {
	tun, err := openTun(n.Addr(h))
	if err != nil {
		return err
	}
	n.hosts, n.tuns = append(n.hosts, h), append(n.tuns, tun)
	n.router.addPort(h, tun)
	n.readers.Go(func() {
		packet := make([]byte, packetMax)
		for {
			size, err := tun.Read(packet)
			if err != nil {
				return // the device was closed
			}
			n.router.route(h, packet[:size])
		}
	})
	return nil
}

// Enter moves the calling thread into the namespace of a host. Processes that the thread starts later run there too.
// Call Enter only inside sandbox.InThread.
func (n *Network) Enter(h Host) error {
	ns := n.namespaces[h]
	if ns == nil {
		return fmt.Errorf("host %d has no namespace of its own", h)
	}
	return os.NewSyscallError("setns", unix.Setns(int(ns.Fd()), unix.CLONE_NEWNET))
}

// Do runs f in the namespace of host h and returns its result.
func (n *Network) Do(h Host, f func() error) error {
	if h == Clients {
		return f()
	}
	return sandbox.InThread(func() error {
		if err := n.Enter(h); err != nil {
			return err
		}
		return f()
	})
}

// Close stops the router and releases the namespaces. A namespace disappears when the last process in it has ended.
func (n *Network) Close() error {
	var errs []error
	for _, t := range n.tuns {
		errs = append(errs, t.Close())
	}
	n.readers.Wait()
	for _, ns := range n.namespaces {
		errs = append(errs, ns.Close())
	}
	return errors.Join(errs...)
}
