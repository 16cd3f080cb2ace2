package delay

import (
	"errors"
	"io"
	"net"
	"os"
	"slices"
	"time"

	"golang.org/x/sys/unix"
)

const probes = 1001

// probe measures the median latencies of loopback, and of the disk of dir.
func probe(dir string) (l Latencies, err error) {
	if l.RoundTrip, err = probeRoundTrip(); err != nil {
		return l, err
	}
	l.Sync, err = probeSync(dir)
	return l, err
}

// probeRoundTrip has a thread at each end. Between real programs, each packet wakes one, also on plain loopback.
// A single thread would meet those wake-ups only behind the relay, and take them for added time.
func probeRoundTrip() (time.Duration, error) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return 0, err
	}
	defer listener.Close()
	near, err := net.DialTimeout("tcp", listener.Addr().String(), 10*time.Second)
	if err != nil {
		return 0, err
	}
	defer near.Close()
	far, err := listener.Accept()
	if err != nil {
		return 0, err
	}
	defer far.Close()
	client, err := blocking(near)
	if err != nil {
		return 0, err
	}
	defer client.Close()
	server, err := blocking(far)
	if err != nil {
		return 0, err
	}
	go echo(server)
	b := make([]byte, 100)
	return median(func() error {
		if _, err := client.Write(b); err != nil {
			return err
		}
		_, err := io.ReadFull(client, b)
		return err
	})
}

// echo returns what it reads until the other side closes. A failure closes the connection, which that side reports.
func echo(f *os.File) {
	defer f.Close()
	_, _ = io.Copy(struct{ io.Writer }{f}, struct{ io.Reader }{f}) // the wrappers keep Copy to plain reads and writes
}

// blocking returns a copy of the connection whose reads wait in the kernel.
func blocking(c net.Conn) (*os.File, error) {
	f, err := c.(*net.TCPConn).File()
	if err != nil {
		return nil, err
	}
	if err := unix.SetNonblock(int(f.Fd()), false); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

// probeSync overwrites one block, so that the file system has nothing else to write.
func probeSync(dir string) (time.Duration, error) {
	f, err := os.CreateTemp(dir, "probe")
	if err != nil {
		return 0, err
	}
	defer os.Remove(f.Name())
	defer f.Close()
	b := make([]byte, 4096)
	return median(func() error {
		_, err := f.WriteAt(b, 0)
		return errors.Join(err, unix.Fdatasync(int(f.Fd())))
	})
}

func median(op func() error) (time.Duration, error) {
	took := make([]time.Duration, probes)
	for i := range took {
		began := time.Now()
		if err := op(); err != nil {
			return 0, err
		}
		took[i] = time.Since(began)
	}
	slices.Sort(took)
	return took[probes/2], nil
}
