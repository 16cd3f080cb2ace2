package rawconn_test

import (
	"errors"
	"io"
	"net"
	"os"
	"syscall"
	"testing"
	"time"

	"golang.org/x/net/nettest"

	"github.com/vipkv/vipkv/proto/rawconn"
)

func pipe() (near, far net.Conn, stop func(), err error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, nil, nil, err
	}
	defer l.Close()
	if near, err = net.Dial("tcp", l.Addr().String()); err != nil {
		return nil, nil, nil, err
	}
	if far, err = l.Accept(); err != nil {
		return nil, nil, nil, errors.Join(err, near.Close())
	}
	var group rawconn.Group
	return group.Wrap(near), group.Wrap(far), func() { _, _ = near.Close(), far.Close() }, nil
}

func mustPipe(t *testing.T) (near, far net.Conn) {
	near, far, stop, err := pipe()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(stop)
	return near, far
}

func TestConformance(t *testing.T) { nettest.TestConn(t, pipe) }

func TestErrorsAreThoseOfNet(t *testing.T) {
	near, far := mustPipe(t)
	b := make([]byte, 10)
	check := func(op string, err, want error) {
		t.Helper()
		if e, ok := errors.AsType[*net.OpError](err); !ok || e.Op != op || e.Addr != near.RemoteAddr() || !errors.Is(err, want) {
			t.Errorf("%s: got %v, want %v", op, err, want)
		}
	}
	_ = near.SetReadDeadline(time.Now().Add(time.Millisecond))
	_, err := near.Read(b)
	check("read", err, os.ErrDeadlineExceeded)
	_ = near.SetReadDeadline(time.Time{})
	_, _ = far.(interface{ SetLinger(int) error }).SetLinger(0), far.Close()
	_, err = near.Read(b)
	check("read", err, syscall.ECONNRESET)
	_, err = near.Write(b)
	check("write", err, syscall.EPIPE)
	_ = near.Close()
	_, err = near.Write(b)
	check("write", err, net.ErrClosed)
}

func TestInterruptedWriteCountsItsBytes(t *testing.T) {
	near, far := mustPipe(t)
	_ = near.SetWriteDeadline(time.Now().Add(200 * time.Millisecond))
	var written int64
	for b, err := make([]byte, 60_001), error(nil); err == nil; {
		var n int
		n, err = near.Write(b)
		written += int64(n)
	}
	_ = near.Close()
	if read, err := io.Copy(io.Discard, struct{ io.Reader }{far}); read != written || err != nil {
		t.Errorf("wrote %d bytes, and read %d: %v", written, read, err)
	}
}

func TestTransfersAllocateNothing(t *testing.T) {
	near, far := mustPipe(t)
	b := make([]byte, 1)
	if n := testing.AllocsPerRun(100, func() { _, _ = near.Write(b); _, _ = far.Read(b) }); n > 0 {
		t.Errorf("%v allocations", n)
	}
}
