package netns

import (
	"cmp"
	"fmt"
	"net/netip"
	"os"

	"golang.org/x/sys/unix"
)

// The settings of each host's TUN device.
const (
	// mtu is large, so that fewer packets pass through the router, which is slower than a kernel.
	mtu         = 9000
	queueLength = 5000 // packets that can wait for the router
	device      = "vkchaos0"
)

// openTun creates a TUN device in the calling thread's namespace, with this address in a /24 network, and returns the
// file through which the router reads and writes the device's packets.
func openTun(addr netip.Addr) (*os.File, error) {
	fd, err := unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_CLOEXEC|unix.O_NONBLOCK, 0)
	if err != nil {
		return nil, fmt.Errorf("open /dev/net/tun: %w", err)
	}
	if err := setUpTun(fd, addr); err != nil {
		_ = unix.Close(fd) // the first error is more useful
		return nil, err
	}
	return os.NewFile(uintptr(fd), "/dev/net/tun"), nil
}

// setUpTun creates the device for fd, configures it, and brings it up.
func setUpTun(fd int, addr netip.Addr) error {
	req, err := unix.NewIfreq(device)
	if err != nil {
		return err
	}
	req.SetUint16(unix.IFF_TUN | unix.IFF_NO_PI)
	if err := unix.IoctlIfreq(fd, unix.TUNSETIFF, req); err != nil {
		return fmt.Errorf("make a tun device: %w", err)
	}
	address := func(ip ...byte) func(*unix.Ifreq) error {
		return func(r *unix.Ifreq) error { return r.SetInet4Addr(ip) }
	}
	number := func(n uint32) func(*unix.Ifreq) error {
		return func(r *unix.Ifreq) error { r.SetUint32(n); return nil }
	}
	return cmp.Or(
		configure(device, unix.SIOCSIFADDR, address(addr.AsSlice()...)),
		configure(device, unix.SIOCSIFNETMASK, address(255, 255, 255, 0)),
		configure(device, unix.SIOCSIFMTU, number(mtu)),
		configure(device, unix.SIOCSIFTXQLEN, number(queueLength)),
		bringUp(device))
}

// bringUp activates a network device.
func bringUp(name string) error {
	return configure(name, unix.SIOCSIFFLAGS, func(r *unix.Ifreq) error {
		r.SetUint16(unix.IFF_UP | unix.IFF_RUNNING)
		return nil
	})
}

// configure sends an ioctl request to the named network device. set fills in the request's argument.
func configure(name string, request uint, set func(*unix.Ifreq) error) error {
	s, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(s)
	r, err := unix.NewIfreq(name)
	if err != nil {
		return err
	}
	if err := set(r); err != nil {
		return err
	}
	call := fmt.Sprintf("ioctl %#x on %s", request, name)
	return os.NewSyscallError(call, unix.IoctlIfreq(s, request, r))
}
